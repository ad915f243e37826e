"""Observes what the health summary needs and the core does not know. No failover depends on it."""

import math
from collections.abc import Awaitable, Callable, Iterable

import trio
from msgspec.structs import replace

from gossipsa.core.drain import DrainReason
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.inputs import FaultsFound, IkeProbeAnswered, Input
from gossipsa.daemon.clients.ike_probe import IkeProber
from gossipsa.daemon.clock import monotonic_ns
from gossipsa.daemon.state.roster import Roster
from gossipsa.identifiers import GatewayName, IpAddress
from gossipsa.status import GatewayStatus, MemberStatus

_INTERVAL_S = 1.0
_ROSTER_S = 30.0
_STARTING_S = 3.0
"""How long the daemon may take to find charon and the mesh before their absence is reported."""
_PROBES = 3
"""An address is silent once this many probes in a row are unanswered, counting the one in flight."""


class HealthWatch:
    """Publishes this gateway's faults, keeps the roster, and probes addresses whose holder is not up.

    Such an address may still be served, by a host on which only gossipsa has stopped. Gateways that have
    left are probed too, to tell such a host from one that was shut down.

    Args:
        prober: used only by this watch, so that its answers do not veto a takeover.
        has_ike_daemons: False in a mesh without charon, whose gateways never answer probes.
        add_faults: adds the faults that features have found.
    """

    def __init__(
        self,
        inspection: Inspection,
        *,
        roster: Roster,
        prober: IkeProber,
        has_ike_daemons: bool,
        add_faults: Callable[[FaultsFound], FaultsFound],
        tell: Callable[[Input], Awaitable[None]],
        unrepaired: Callable[[], tuple[str, ...]],
    ) -> None:
        self._unrepaired = unrepaired
        self._inspection = inspection
        self._roster = roster
        self._prober = prober
        self._has_ike_daemons = has_ike_daemons
        self._left: dict[str, tuple[IpAddress, ...]] = {}
        self._add_faults = add_faults
        self._tell = tell
        self._began_s = trio.current_time()
        self._has_ike_daemon: bool | None = None
        self._changed = trio.Event()
        self._unanswered: dict[str, int] = {}
        self._answers: dict[str, bool] = {}

    def ike_daemon_changed(self, *, is_up: bool) -> None:
        self._has_ike_daemon = is_up
        self._changed.set()

    def complete(self, status: GatewayStatus) -> GatewayStatus:
        """Add the observations to the core's status."""
        members = self._with_silence(status.members)
        self._roster.update(members)
        running_s = trio.current_time() - self._began_s
        names = {member.name for member in status.members}
        is_joining = not names and running_s < _STARTING_S
        return replace(
            status,
            members=members + (() if is_joining else self._roster.missing(names, running_s=running_s)),
            ike_daemon_down=self._is_ike_daemon_down(),
            unrepaired=self._unrepaired(),
            addresses=tuple(
                replace(each, answers=self._answers.get(each.address)) for each in status.addresses
            ),
        )

    def missing_gateways(self) -> dict[GatewayName, tuple[IpAddress, ...]]:
        """The gateways that are not live, with their IKE addresses, or else their mesh address."""
        remembered = {
            name: at for name, at in self._roster.addresses().items() if not self._inspection.knows(name)
        }
        missing = remembered | self._inspection.missing_gateways()
        return {name: at for name, at in missing.items() if not self._roster.is_removed(name)}

    def note_removal(self, name: GatewayName) -> None:
        """A gateway has announced that it leaves the mesh for good."""
        if instance := self._inspection.last_instance(name):
            self._roster.note_removal(instance)
            self._roster.update(self._with_silence(self._inspection.members(monotonic_ns())))

    async def run(self) -> None:
        """Watch until cancelled."""
        send, answers = trio.open_memory_channel[Input](0)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._prober.run, send)
            nursery.start_soon(self._publish_faults)
            nursery.start_soon(self._watch_others)
            async for answer in answers:
                if (
                    isinstance(answer, IkeProbeAnswered)
                    and (address := str(answer.address)) in self._unanswered
                ):
                    self._unanswered[address], self._answers[address] = 0, True

    def _silent(self) -> set[str]:
        return {
            name
            for name, addresses in self._left.items()
            if all(self._answers.get(str(each)) is False for each in addresses)
        }

    def _with_silence(self, members: Iterable[MemberStatus]) -> tuple[MemberStatus, ...]:
        silent = self._silent()
        return tuple(
            replace(each, silent=True) if each.state == "left" and each.name in silent else each
            for each in members
        )

    def _is_ike_daemon_down(self) -> bool:
        if self._has_ike_daemon is None:
            return trio.current_time() - self._began_s >= _STARTING_S
        return not self._has_ike_daemon or DrainReason.IKE_DAEMON_MISSING in self._inspection.drain_reasons

    async def _publish_faults(self) -> None:
        told = FaultsFound()
        had_unserved = False
        while True:
            with trio.move_on_after(_INTERVAL_S):
                await self._changed.wait()
            self._changed = trio.Event()
            has_unserved = self._inspection.count_unserved() > 0
            # The next standby often serves such a client at once, which is not worth gossip.
            faults = FaultsFound(
                ike_daemon_down=self._is_ike_daemon_down(),
                has_unserved=(has_unserved and had_unserved) or bool(self._unrepaired()),
            )
            faults = self._add_faults(faults)
            if faults != told:
                await self._tell(faults)
            told, had_unserved = faults, has_unserved

    async def _watch_others(self) -> None:
        seen, roster_s = None, -math.inf
        while True:
            await trio.sleep(_INTERVAL_S)
            self._probe_addresses()
            now = (self._inspection.live_count, self._silent())
            if now != seen or trio.current_time() - roster_s >= _ROSTER_S:
                seen, roster_s = now, trio.current_time()
                self._roster.update(self._with_silence(self._inspection.members(monotonic_ns())))

    def _probe_addresses(self) -> None:
        self._left = self._inspection.left_gateways() if self._has_ike_daemons else {}
        addresses = set(self._inspection.addresses_without_live_holder()).union(*self._left.values())
        self._unanswered = {each: self._unanswered.get(each, 0) + 1 for each in map(str, addresses)}
        self._answers = {
            address: count < _PROBES
            for address, count in self._unanswered.items()
            if address in self._answers or count >= _PROBES
        }
        for address in addresses:
            self._prober.ask(self._inspection.name, address)
