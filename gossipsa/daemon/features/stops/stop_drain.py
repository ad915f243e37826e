"""Drains this gateway before strongSwan stops, so that charon has no client left to send a DELETE.

The core moves the clients, as in any drain. This module decides when the drain starts, and when further
waiting is useless. Unlike an operator's drain, it cannot leave anything behind in service. It therefore also
moves pinned addresses, and addresses of which some clients have no usable copy.
"""

import math
from collections.abc import Awaitable, Callable
from ipaddress import ip_address

import msgspec
import trio

from gossipsa.core.failover.switchover.targets import address_target
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.effects import Report
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.inputs import (
    AddressAction,
    AddressRequested,
    IkeDaemonStarted,
    IkeDaemonStopped,
    Input,
    StopDrainRequested,
)
from gossipsa.daemon.features.stops.drain_progress import (
    OVERTIME_S,
    StopProgress,
    addresses_in_transit,
    held_addresses,
)
from gossipsa.daemon.features.stops.stop_notices import Phase, StopNotices
from gossipsa.identifiers import GatewayName
from gossipsa.status import GatewayStatus, Rehearsal

_STEP_S = 0.25
"""The polling interval. It is also the time that a notice gets to reach the other gateways."""
_STEP_A_CLIENT_S = 0.0005
"""A status visits each client that is leaving."""
_JOINING_S = 5.0
"""A daemon younger than this may not have found charon and its standbys yet."""
_STALLED_S = 10.0
"""How long to wait without progress: for a turn, for copies, or for clients to move."""
_ROUND_A_CLIENT_S = 0.04
"""A busy new owner confirms a whole round of imports at once, so that it seems to stall in between."""
_WAITING_S = 80.0
"""Only progress extends a drain beyond this time. Waiting for a standby to return does not."""
_COPYING_S = 3.0
"""How long an address waits without progress for the copies of its remaining clients."""
_SAME_STOP_S = 5.0
"""Requests this soon after the end belong to the same stop. At shutdown, two units ask."""
_KEPT_S = 90.0
"""The drain ends after this time even if charon has not restarted: the stop may have been cancelled."""
_IDLE_ROLES = ("owner", "replica", "held")
_TEMPORARY = frozenset({IneligibleReason.NOT_CHECKED, IneligibleReason.NO_LANE})
_TURNED_OFF = "`[gateway] drain_on_stop_ms` is 0"
_NO_CHARON = "charon is not running"
_NO_STANDBY = "no standby is available"


class StopDrain:
    """Runs one drain for each stop of strongSwan.

    Args:
        status: returns this gateway's status, without clients.
        rehearse: predicts a gateway's failover.
        limit_s: returns the time limit; 0 turns the drain off.
        tell: passes an input to the core.
        waiting_effects: returns how many changes of clients wait for the kernel or charon.
        silence_departed: keeps charon for so many seconds from sending to the clients that have left.
    """

    def __init__(
        self,
        inspection: Inspection,
        *,
        status: Callable[[], GatewayStatus],
        rehearse: Callable[[GatewayName], Awaitable[Rehearsal]],
        limit_s: Callable[[], float],
        tell: Callable[[Input], Awaitable[None]],
        waiting_effects: Callable[[], int],
        silence_departed: Callable[[float], Awaitable[None]],
        report: Callable[[Report], None],
    ) -> None:
        self._silence_departed = silence_departed
        self._report = report
        self.notices = StopNotices(inspection, tell=tell)
        self._inspection = inspection
        self._status = status
        self._rehearse = rehearse
        self._limit_s = limit_s
        self._tell = tell
        self._waiting_effects = waiting_effects
        self._joined_s = trio.current_time() + _JOINING_S
        self._has_charon = False
        self._charon_obstacle = ""
        self._is_restarting = False
        self._is_draining = False
        self._progress = StopProgress(done=True)
        self._ended_s = -math.inf
        """When the last drain finished; minus infinity once charon has restarted."""
        self._wake = trio.Event()
        self._limit, self._latest_s = trio.CancelScope(), math.inf
        """The time limit of the running drain, and how far progress may extend it."""

    def request(self, restarting: bool) -> StopProgress:
        """Start the drain unless this stop already has one, and return its progress."""
        if not self._limit_s():
            return self._outcome(_TURNED_OFF)
        if self._progress.done and trio.current_time() >= self._ended_s + _SAME_STOP_S:
            self._progress, self._is_restarting = StopProgress(done=False), False
            self._wake.set()
        self._is_restarting |= restarting
        return self._progress

    def obstacle(self) -> str:
        """Why `request` would move nothing, even with a standby; empty if there is no such reason."""
        if not self._limit_s():
            return _TURNED_OFF
        return self._charon_obstacle if self._has_charon else _NO_CHARON

    def follow(self, event: object) -> None:
        """Note the start or the end of charon. Ignores its other events."""
        if isinstance(event, IkeDaemonStopped):
            self._has_charon = False
        elif isinstance(event, IkeDaemonStarted):
            self._has_charon, self._charon_obstacle = True, event.obstacle
            if not event.resumed:
                self._ended_s = -math.inf
                self._wake.set()

    async def run(self) -> None:
        """Serve requests until cancelled."""
        while True:
            with trio.move_on_after(1):
                await self._wake.wait()
            self._wake = trio.Event()
            if not self._progress.done:
                self._progress = await self._prepare_stop()
                self._ended_s = trio.current_time()
            elif trio.current_time() >= self._ended_s + _KEPT_S:
                await self._drain(draining=False)
            if self.notices:
                # Not `_standbys`: a status visits each client that is arriving from the sender.
                self.notices.expire(in_service=self._inspection.move_targets())

    async def _prepare_stop(self) -> StopProgress:
        began_s, obstacle = trio.current_time(), ""
        self._latest_s = began_s + self._limit_s()
        with trio.move_on_at(began_s + self._waiting_s) as self._limit:
            obstacle = await self._switch_over()
        if self._limit.cancelled_caught:
            limit_s = round(self._limit.deadline - began_s, 3)
            obstacle = f"the time limit of {limit_s:g} s has passed (`[gateway] drain_on_stop_ms`)"
            obstacle += "" if self._standbys(self._status()) else f", and {_NO_STANDBY}"
        if self._is_draining:
            with trio.move_on_at(self._latest_s + OVERTIME_S):
                await self._await_removals()
            # charon sends a DELETE to each client that it still has, also if another gateway serves it.
            await self._silence_departed(_KEPT_S)
        if self._has_charon and not self._charon_obstacle:
            # Take nothing more. The restart that first loads charon's plugins leaves the addresses here.
            await self._drain(draining=True)
        await self.notices.announce(Phase.RESTARTING if self._is_restarting else Phase.STOPPED)
        return self._outcome(obstacle)

    async def _await_removals(self) -> None:
        """Release the silent clients, and wait until all that have left are guarded and out of charon."""
        has_released = self._inspection.watch_final_release()
        await self._tell(StopDrainRequested(draining=True, is_final=True))
        least, progress_s = math.inf, trio.current_time()
        while least and trio.current_time() - progress_s < _STALLED_S:
            await trio.sleep(_STEP_S)
            if has_released() and (left := self._waiting_effects()) < least:
                least, progress_s = left, trio.current_time()

    async def _switch_over(self) -> str:
        """Move everything that can move. Returns why the rest could not."""
        while not (obstacle := await self._await_standby()):
            if await self._take_turn():
                await self._drain(draining=True)
                if (obstacle := await self._await_moves()) != _NO_STANDBY:
                    break
                # Serve again: a gateway that is stopping too may need this one as its standby.
                await self._drain(draining=False)
            await self.notices.announce(Phase.WAITING)
        return obstacle

    async def _await_standby(self) -> str:
        """Wait until a standby is ready for what this gateway serves. Returns why none will be."""
        ready_s = trio.current_time()
        while True:
            status, now_s = self._status(), trio.current_time()
            standbys, returning = self._standbys(status), self._returning()
            if not self._has_charon:
                if now_s >= self._joined_s:
                    return _NO_CHARON
            elif self._charon_obstacle:
                return self._charon_obstacle
            elif not status.settled:
                self._show("looking for this gateway's clients")
            elif _is_empty(status):
                return ""
            elif not standbys:
                if not returning and now_s >= self._joined_s:
                    return _NO_STANDBY
                ready_s = now_s
                self._show(f"waiting for {', '.join(sorted(returning)) or 'a standby'} to return")
            elif returning - standbys and not all(each.takers for each in held_addresses(status)):
                if now_s - ready_s >= self._waiting_s / 2:
                    return ""
                self._show("waiting for the standby of a service address to return")
            elif now_s - ready_s >= self._patience_s or await self._has_copies(status):
                return ""
            else:
                self._show("waiting for a standby to accept its copies")
            await trio.sleep(_STEP_S)

    async def _has_copies(self, status: GatewayStatus) -> bool:
        """False while a standby that has just started lacks copies, lanes, charon or its connections."""
        if self._inspection.driver.unreported().clients:
            # A burst of connections has not reached the core yet.
            return False
        if status.owned and status.copies.get("0") == status.owned:
            # A mesh without replicas lacks nothing: the drain makes its own copies.
            return status.short_since_s is None and not status.immovable
        return _TEMPORARY.isdisjoint((await self._rehearse(self._inspection.name)).left)

    async def _take_turn(self) -> bool:
        """Let other gateways finish their drains, which may need this one. False if no standby is left.

        Of two gateways that announce a drain at once, the one whose name sorts first proceeds.
        """
        with trio.move_on_after(self._patience_s):
            while moving := self._moving():
                self._show(f"waiting for {min(moving)}, which is stopping too")
                await trio.sleep(_STEP_S)
        overdue = self._moving()
        await self.notices.announce(Phase.MOVING)
        await trio.sleep(_STEP_S)
        if any(name < self._inspection.name for name in self._moving() - overdue):
            return False
        status = self._status()
        return _is_empty(status) or bool(self._standbys(status))

    async def _await_moves(self) -> str:
        """Wait until other gateways serve all clients and addresses. Returns why they do not."""
        self._show("moving clients and service addresses")
        least, most_kept, progress_s = math.inf, 0, trio.current_time()
        unowned = 0
        left = 0
        while True:
            await trio.sleep(_STEP_S + min(left * _STEP_A_CLIENT_S, 2.0))
            status, now_s = self._status(), trio.current_time()
            held, in_transit = held_addresses(status), addresses_in_transit(status)
            if not (_pending_clients(status) or in_transit or any(each.takers for each in held)):
                return "a service address has no standby" if held else ""
            if not self._standbys(status) and (status.owned or held or in_transit):
                return _NO_STANDBY
            # An owned client has two steps to go: its release, and the new owner's confirmation.
            left = 2 * status.owned + status.unconfirmed
            stalled_s = _STALLED_S + min(status.unconfirmed * _ROUND_A_CLIENT_S, _STALLED_S)
            kept = sum(max(each.kept.values(), default=0) for each in held)
            # The new owner commits all clients of a large move before it imports them.
            before, unowned = unowned, _in_takeover(status)
            if has_progress := left < least or unowned < before or kept > most_kept:
                self._limit.deadline = min(self._latest_s, max(self._limit.deadline, now_s + 2 * stalled_s))
            if has_progress or in_transit:
                least, most_kept, progress_s = min(left, least), max(kept, most_kept), now_s
            elif now_s - progress_s >= stalled_s:
                return f"no client has moved for {stalled_s:.0f} s"
            await self._move_addresses(status, is_overdue=now_s - progress_s >= self._copying_s)

    async def _move_addresses(self, status: GatewayStatus, *, is_overdue: bool) -> None:
        """Move the addresses that a drain leaves here, each to the standby that has most of its clients."""
        for held in held_addresses(status):
            to = address_target(held)
            if to is not None and (is_overdue or (held.pinned and held.kept.get(to, 0) == held.clients)):
                address = ip_address(held.address)
                await self._tell(
                    AddressRequested(address=address, action=AddressAction.MOVE, to=GatewayName(to))
                )

    @property
    def _waiting_s(self) -> float:
        return min(self._limit_s(), _WAITING_S)

    @property
    def _patience_s(self) -> float:
        """The longest optional wait. It leaves most of a short time limit for the moves."""
        return min(_STALLED_S, self._limit_s() / 4)

    @property
    def _copying_s(self) -> float:
        return min(_COPYING_S, self._patience_s)

    def _standbys(self, status: GatewayStatus) -> set[str]:
        """The gateways that would take clients now. Also expires the notices of those that are back."""
        # A suspected standby is worth waiting for: it is cleared or declared dead within a moment.
        suspected = {each.name for each in status.members if each.state == "suspect" and not each.draining}
        in_service = self._inspection.move_targets() | suspected
        self.notices.expire(in_service=in_service)
        return in_service - self.notices.just_finished()

    def _moving(self) -> set[str]:
        return self.notices.senders(Phase.MOVING) & set(self._inspection.live_peers())

    def _returning(self) -> set[str]:
        return self._moving() | self.notices.senders(Phase.RESTARTING)

    async def _drain(self, *, draining: bool) -> None:
        if draining != self._is_draining:
            await self._silence_departed(0)
            await self._tell(StopDrainRequested(draining=draining))
            self._is_draining = draining

    def _show(self, activity: str) -> None:
        self._progress = msgspec.structs.replace(self._progress, detail=activity)

    def _outcome(self, obstacle: str) -> StopProgress:
        status = self._status()
        if status.unconfirmed:
            note = f"{status.unconfirmed} have left, but their new owner has not confirmed their import yet"
            obstacle = f"{obstacle}; {note}" if obstacle else note
        if status.served or status.unconfirmed:
            detail = obstacle or ("IKEv1 peers cannot move" if status.ikev1 else "new clients have connected")
            self._report(
                Report(event="stop-incomplete", count=status.served + status.unconfirmed, detail=detail)
            )
        return StopProgress(
            done=True,
            detail=obstacle,
            clients=status.owned + status.unconfirmed,
            addresses=tuple(
                each.address for each in (*held_addresses(status), *addresses_in_transit(status))
            ),
        )


def _pending_clients(status: GatewayStatus) -> bool:
    """True if clients are here, are leaving, or are arriving."""
    return bool(status.owned or status.moving or status.unconfirmed or _in_takeover(status))


def _in_takeover(status: GatewayStatus) -> int:
    """Count the clients that are arriving, or that were released and have no new owner yet."""
    return sum(count for role, count in status.roles.items() if role not in _IDLE_ROLES)


def _is_empty(status: GatewayStatus) -> bool:
    return not (_pending_clients(status) or held_addresses(status) or addresses_in_transit(status))
