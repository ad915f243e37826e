"""Keeps what `gossipsa doctor` would find on the other gateways, so that every answer can include it.

Each gateway examines itself. When the result changes, or one of its drills begins or ceases to fail, it sends
the others a notice, and they fetch its examination and status. While there is a fault, the gateways that know
of it ask again, so that a lost notice cannot leave an alarm standing.
"""

import math
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple, Protocol

import trio
from msgspec.structs import replace

from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.effects import HeardFromGateway, Report
from gossipsa.core.model.inputs import Input, SayToGateway
from gossipsa.core.model.questions import AskGateway
from gossipsa.daemon.health.faults import compared_faults, own_faults
from gossipsa.daemon.request_boundary import RequestBoundary
from gossipsa.findings import Check, Examination, GatewayDigest
from gossipsa.identifiers import GatewayName
from gossipsa.status import Fault, GatewayStatus

TOPIC = "faults"
_NEIGHBOURS_MAX = 16
_FAULTS_MAX = 32
_LOOK_S, _GAP_S = 5.0, 0.5
_FRESH_S, _ANY_AGE_S = 5, 3_600
"""How old an examination may be: for a comparison with one that has changed, and after a notice."""
_ROUND_S, _FAULT_ROUND_S, _OLD_FAULT_ROUND_S = 600, 20, 120
"""How often to ask all neighbours: without a fault, in the first `_ROUND_S` of one, and after that."""


class Ask(Protocol):
    """Puts a query to this gateway and some others. The answers arrive through `MeshFaults.note`."""

    async def __call__(self, topic: str, among: Collection[str], *, age_max_s: int = 0) -> None: ...


@dataclass(slots=True)
class _Account:
    """What one instance of a gateway has last answered."""

    boot: bytes
    digest: GatewayDigest | None = None
    faults: tuple[Fault, ...] = ()
    accused: frozenset[GatewayName] = frozenset()


class _Own(NamedTuple):
    """What calls for a notice when it changes. It leaves out causes, whose text may differ each time."""

    faults: frozenset[tuple[str, Check, str]] = frozenset()
    digest: GatewayDigest | None = None


class MeshFaults:
    """The source of `GatewayStatus.faults`.

    Args:
        status: returns this gateway's status, without clients.
        examination: returns this gateway's last examination; None before the first.
        ended: is called when a fault that concerns the addresses has ended.
    """

    def __init__(
        self,
        inspection: Inspection,
        *,
        status: Callable[[], GatewayStatus],
        examination: Callable[[], Examination | None],
        ended: Callable[[], None],
        ask: Ask,
        tell: Callable[[Input], Awaitable[None]],
        report: Callable[[Report], None],
    ) -> None:
        self._inspection = inspection
        self._status = status
        self._examination = examination
        self._ended = ended
        self._of_addresses: set[str] = set()
        """The gateways with such a fault."""
        self._ask = ask
        self._tell = tell
        self._report = report
        self._accounts: dict[GatewayName, _Account] = {}
        self._compared: tuple[Fault, ...] = ()
        self._compared_with: Mapping[GatewayName, _Account] = {}
        self._comparing = trio.Lock()
        self._noticed: set[GatewayName] = set()
        self._told: dict[GatewayName, bytes] = {}
        """The instances that have been sent the latest notice."""
        self._own = _Own()
        self._asked_s = self._faulty_s = math.inf
        self._wake = trio.Event()

    def faults(self) -> tuple[Fault, ...]:
        """What the live gateways report, and what comparing them has shown."""
        accounts = self._current()
        gone = {name for name, each in self._compared_with.items() if accounts.get(name) is not each}
        found = [each for each in self._compared if each.gateway not in gone]
        found += (each for account in accounts.values() for each in account.faults)
        return tuple(found[:_FAULTS_MAX])

    def accused(self) -> frozenset[GatewayName]:
        """The gateways that have dropped the packets of other gateways' drills."""
        return frozenset().union(*(each.accused for each in self._current().values()))

    def look(self) -> None:
        """This gateway's own faults may have changed."""
        self._wake.set()

    def hear(self, heard: HeardFromGateway) -> bool:
        """Take another gateway's notice. Returns False for any other message."""
        if not isinstance(heard.message, AskGateway) or heard.message.topic != TOPIC:
            return False
        self._noticed.add(heard.sender)
        self._wake.set()
        return True

    async def note(self, topic: str, answers: Mapping[str, Any]) -> None:
        """Take the gateways' answers to any query, whether the daemon or an operator has asked."""
        for name, answer in answers.items():
            if topic not in ("doctor", "status") or (account := self._account(GatewayName(name))) is None:
                continue
            if isinstance(answer, Examination):
                account.digest = answer.digest
            elif isinstance(answer, GatewayStatus) and answer.boot == account.boot.hex():
                account.faults = own_faults(answer)[:_FAULTS_MAX]
                failed = (each for each in answer.drills if each.outcome == "failed" and each.dropped_by)
                account.accused = frozenset(GatewayName(each.standby) for each in failed)
        if topic == "doctor":
            await self._compare()

    async def run(self) -> None:
        """Send notices, and ask the other gateways, until cancelled."""
        self._asked_s = trio.current_time()
        while True:
            await trio.sleep(_GAP_S)
            with trio.move_on_after(_LOOK_S):
                await self._wake.wait()
            self._wake = trio.Event()
            with RequestBoundary("exchange of faults", self._report):
                await self._exchange()
                before = self._of_addresses
                self._of_addresses = {each.gateway for each in self.faults() if each.check is Check.ADDRESSES}
                if before - self._of_addresses:
                    self._ended()

    async def _exchange(self) -> None:
        now_s, before, own = trio.current_time(), self._own, self._look_at_self()
        self._own, noticed, self._noticed = own, self._noticed, set()
        self._faulty_s = min(self._faulty_s, now_s) if own.faults or self.faults() else math.inf
        round_s = _round_s(now_s - self._faulty_s)
        if own != before:
            # This comes before the notice, so that the neighbours compare fresh results too.
            await self._fetch({*noticed, *self._neighbours(), *self._reporters()}, _FRESH_S)
        elif now_s >= self._asked_s + round_s:
            # A gateway that has found a fault by itself also checks it again by itself.
            others = self._neighbours() if self._compared or round_s == _ROUND_S else ()
            await self._fetch(
                {*noticed, *others, *self._reporters()},
                round_s // 2 if self._compared or own.faults else _ANY_AGE_S,
            )
        elif noticed:
            await self._fetch(noticed, _ANY_AGE_S)
        if own != before or now_s >= self._asked_s + round_s:
            self._asked_s = now_s
            self._told.clear()
        if own.faults or before.faults:
            await self._notify(self._peers())
        elif own != before:
            await self._notify(self._neighbours())

    def _look_at_self(self) -> _Own:
        faults, examination = own_faults(self._status()), self._examination()
        kinds = frozenset((each.condition, each.check, each.gateway) for each in faults)
        return _Own(kinds, None if examination is None else replace(examination.digest, unix_s=0.0))

    async def _notify(self, names: Iterable[GatewayName]) -> None:
        for name in names:
            if (instance := self._inspection.instance(name)) and self._told.get(name) != instance.boot:
                self._told[name] = instance.boot
                await self._tell(SayToGateway(to=name, message=AskGateway(number=0, topic=TOPIC)))

    async def _fetch(self, names: set[GatewayName], age_max_s: int) -> None:
        if self._examination() is not None:
            await self._ask("doctor", self._neighbours() & names, age_max_s=age_max_s)
        await self._ask("status", names)

    def _reporters(self) -> set[GatewayName]:
        return {name for name, each in self._current().items() if each.faults}

    def _peers(self) -> list[GatewayName]:
        """The live gateways that can be asked, nearest first."""
        inspection = self._inspection
        return [name for name in inspection.live_peers() if inspection.serves_clients(name)]

    async def _compare(self) -> None:
        async with self._comparing:
            own, neighbours = self._examination(), self._neighbours()
            accounts = {name: each for name, each in self._current().items() if name in neighbours}
            digests = {str(name): each.digest for name, each in accounts.items() if each.digest is not None}
            if own is None or not digests:
                self._compared = ()
                return
            live = self._peers()
            self._compared = await trio.to_thread.run_sync(
                lambda: compared_faults(
                    {self._inspection.name: own.digest, **digests},
                    own=self._inspection.name,
                    is_complete=len(digests) == len(live),
                )
            )
            self._compared_with = accounts
        self.look()

    def _neighbours(self) -> set[GatewayName]:
        """The gateways that are compared: the standbys, those compared before, and then the nearest."""
        inspection = self._inspection
        carried = inspection.rehearsal.carried if inspection.rehearsal is not None else {}
        names = sorted(self._peers(), key=lambda name: (name not in carried, name not in self._compared_with))
        return set(names[:_NEIGHBOURS_MAX])

    def _account(self, name: GatewayName) -> _Account | None:
        instance = self._inspection.instance(name)
        if instance is None or name == self._inspection.name:
            return None
        if name not in self._accounts or self._accounts[name].boot != instance.boot:
            self._accounts[name] = _Account(instance.boot)
        return self._accounts[name]

    def _current(self) -> dict[GatewayName, _Account]:
        instance = self._inspection.instance
        return {
            name: each
            for name, each in self._accounts.items()
            if (it := instance(name)) and it.boot == each.boot
        }


def _round_s(faulty_for_s: float) -> int:
    if faulty_for_s < 0:
        return _ROUND_S
    return _FAULT_ROUND_S if faulty_for_s < _ROUND_S else _OLD_FAULT_ROUND_S
