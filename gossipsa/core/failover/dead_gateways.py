"""Gateways that are gone, with a goodbye or without, and who goes on with their clients.

`DeadGateways`: those that are suspected or taken for dead, and whose clients may have to be taken over. The
verdict of the mesh is one on gossipsa. The IKE daemon beside it may live and serve its clients, so it is
asked for a sign of life before any of them is touched.

`IkeLiveness`: the questions to it. They are asked while suspicion runs, so that the answer costs no time. A
sidecar's death is no gateway's death: as long as the IKE daemon answers, nobody touches its clients.

`LeftGateways`: those that said goodbye. Their clients stay with the IKE daemon there, and nobody takes them
over. Copies are kept, since gossipsa may only be restarted, and finds its clients by them; but they are keys,
and not kept for ever.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Container, Iterator
from enum import Enum

from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.priority import PendingTakeovers, TakeoverPriority
from gossipsa.core.model.effects import ProbeIke
from gossipsa.core.model.ineligible_reasons import IneligibleReason, summarise
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.core.timers import Timers, earliest
from gossipsa.identifiers import ClientId, Epoch, GatewayName, IpAddress

_RECORDS_READ = 16
_BEGUN_AT_ONCE = 64
"""Some 3 ms of work: an answer to the first claims, after which the first clients are installed, waits no
longer than that."""


class _DeadGateway:
    __slots__ = ("begun", "failed", "liveness", "unbegun", "vetoed")

    def __init__(self, liveness: IkeLiveness, unbegun: PendingTakeovers) -> None:
        self.liveness = liveness
        self.unbegun = unbegun
        self.failed = False
        self.begun = False
        self.vetoed = False


class DeadGateways(FailoverComponent):
    """Asks their IKE daemons, and says with which clients to begin, in which order."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        turns: TakeoverPriority,
        awaits_clients_of: Callable[[GatewayName], bool] = lambda _: False,
    ) -> None:
        super().__init__(shared)
        self._priority = turns
        self._awaits_clients_of = awaits_clients_of
        self._gateways: dict[GatewayName, _DeadGateway] = {}

    def has_backlog(self, *, now_ns: int) -> bool:
        """Return True if the turn of some dead gateway's client has come. Every run asks this."""
        due_ns = self._next_turn_ns() if self._gateways else None
        return due_ns is not None and due_ns <= now_ns

    def __contains__(self, client: ClientId) -> bool:
        """True for a client that is yet to be begun with."""
        kept = self._store.peek(client) if self._gateways else None
        dead = self._gateways.get(kept.owner) if kept is not None else None
        return dead is not None and client in dead.unbegun

    def __iter__(self) -> Iterator[ClientId]:
        """Clients that are yet to be begun with."""
        return (client for dead in self._gateways.values() for client in dead.unbegun if client in self)

    def unbegun_copies(self, *, but: Container[ClientId]) -> list[PackedRecord]:
        """The records of those."""
        peek = self._store.peek
        return [
            kept
            for name, dead in self._gateways.items()
            for client in dead.unbegun
            if client not in but and (kept := peek(client)) is not None and kept.owner == name
        ]

    def count_unbegun(self, begun: Counter[GatewayName]) -> int:
        """How many those are, if so many copies of each owner have a takeover."""
        return sum(
            max(0, min(len(dead.unbegun), self._store.count_of(name) - begun[name]))
            for name, dead in self._gateways.items()
        )

    def suspected(self, name: GatewayName) -> bool:
        """Asks its IKE daemon ahead of the verdict. Returns False if that is under way, or has no purpose."""
        if name in self._gateways or not self._may_have_clients_of(name):
            return False
        self._watch(name)
        return True

    def failed(self, name: GatewayName) -> None:
        """The verdict of the mesh."""
        self.order_anew()
        if name not in self._gateways:
            self._watch(name)
        self._gateways[name].failed = True

    def is_begun(self, name: GatewayName) -> bool:
        """True once its IKE daemon is known to be silent, too."""
        return name in self._gateways and self._gateways[name].begun

    def is_vetoed(self, name: GatewayName) -> bool:
        """True while its IKE daemon is asked, and not known to be silent."""
        return name in self._gateways and not self._gateways[name].begun

    def order_anew(self) -> None:
        """Whoever was before us for some clients may be gone, or have let go of their address."""
        for dead in self._gateways.values():
            dead.unbegun.order_anew()

    def forget(self, name: GatewayName) -> None:
        """It was neither dead nor to be suspected, or is back, or said goodbye."""
        self._gateways.pop(name, None)

    def forget_all(self) -> None:
        """None of them is ours to look after any more."""
        self._gateways.clear()

    def ike_answered(self, name: GatewayName, address: IpAddress, *, now_ns: int) -> bool:
        """Its IKE daemon gave a sign of life. Returns False if nobody waits for one."""
        dead = self._gateways.get(name)
        if dead is not None:
            dead.liveness.hear_answer(address, now_ns=now_ns)
        return dead is not None

    def tick(self, *, room: int, now_ns: int) -> Iterator[ClientId]:
        """Asks and judges. Yields clients to begin with, as many as there is room for."""
        for name, dead in tuple(self._gateways.items()):
            if dead.begun:
                yield from dead.unbegun.take(min(room, _BEGUN_AT_ONCE), now_ns=now_ns)
            else:
                for probe in dead.liveness.tick(now_ns=now_ns):
                    self._outbox.do(probe)
                if dead.failed:
                    self._judge(name, dead, now_ns)

    def next_deadline_ns(self, *, has_room: bool, now_ns: int) -> int | None:
        if not self._gateways:
            return None
        deadlines = [
            dead.liveness.next_deadline_ns(round_trip_ns=self._peers.round_trip_ns(name), now_ns=now_ns)
            for name, dead in self._gateways.items()
            if not dead.begun
        ]
        turn_ns = self._next_turn_ns() if has_room else None
        if turn_ns is not None:
            deadlines.append(max(turn_ns, now_ns))
        return min(deadlines, default=None)

    def _next_turn_ns(self) -> int | None:
        return earliest(*[dead.unbegun.next_due_ns() for dead in self._gateways.values()])

    def _may_have_clients_of(self, name: GatewayName) -> bool:
        """True if there are copies, or clients that would bring their records."""
        return self._store.has_any_of(name) or self._awaits_clients_of(name)

    def _watch(self, name: GatewayName) -> None:
        addresses = self._peers.ike_addresses(name) or self._addresses_in_records(name)
        self._gateways[name] = _DeadGateway(
            IkeLiveness(name, addresses, settings=self._settings),
            PendingTakeovers(name, store=self._store, turns=self._priority),
        )

    def _addresses_in_records(self, name: GatewayName) -> tuple[IpAddress, ...]:
        """Where clients reach its IKE daemon, for a gateway that has not told us so in words that we know."""
        addresses: dict[IpAddress, None] = {}
        for client in self._store.clients_of(name)[:_RECORDS_READ]:
            record = self._store.get(client)
            assert record is not None
            addresses[record.state.ike_sa.local.address] = None
        return tuple(addresses)

    def _judge(self, name: GatewayName, dead: _DeadGateway, now_ns: int) -> None:
        if not self._may_have_clients_of(name):
            # Nothing to take over: not remembered, for there may be many that were never anything but a name.
            del self._gateways[name]
            return
        verdict = dead.liveness.verdict(round_trip_ns=self._peers.round_trip_ns(name), now_ns=now_ns)
        if verdict is IkeVerdict.ANSWERS and not dead.vetoed:
            dead.vetoed = True
            self._outbox.report(
                "takeover-vetoed",
                gateway=name,
                detail="the gateway's IKE daemon still answers liveness probes",
            )
        elif verdict is IkeVerdict.SILENT:
            dead.begun = True
            dead.unbegun.add(self._store.clients_of(name))
            if dead.unbegun:
                self._outbox.report("takeover-begun", gateway=name, count=len(dead.unbegun))
            self._tell_of_unfit(name, Counter(map(IneligibleReason.of, self._store.obstacles_of(name))))

    def _tell_of_unfit(self, name: GatewayName, counts: Counter[str]) -> None:
        """Those that cannot be taken over here are held: another gateway may, or the owner comes back."""
        if counts:
            self._outbox.report(
                "clients-left-behind", gateway=name, count=counts.total(), detail=summarise(counts)
            )


_DROPPED_AT_ONCE = 512
"""Some 10 ms of work."""


class LeftGateways(FailoverComponent):
    """Drops the copies of those that are not back within `hold_ns`, as of clients that do not answer."""

    def __init__(self, shared: FailoverDependencies, *, is_being_taken: Callable[[ClientId], bool]) -> None:
        super().__init__(shared)
        self._is_being_taken = is_being_taken
        self._timers: Timers[GatewayName] = Timers()
        self._expired: deque[tuple[ClientId, Epoch]] = deque()
        """Copies that are yet to be dropped."""

    def left(self, name: GatewayName, *, now_ns: int) -> None:
        """A gateway says goodbye."""
        self._timers.set(name, now_ns + self._settings.hold_ns)

    def alive(self, name: GatewayName) -> None:
        """It is back, and asks for its records."""
        self._timers.cancel(name)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return earliest(now_ns if self._expired else None, self._timers.next_deadline_ns())

    def tick(self, *, now_ns: int) -> None:
        """Drops what is due, some at a time."""
        for name in self._timers.pop_due(now_ns):
            clients = self._store.clients_of(name)
            if clients:
                self._outbox.report("copies-expired", gateway=name, count=len(clients))
            for client in clients:
                kept = self._store.peek(client)
                assert kept is not None
                self._expired.append((client, kept.epoch))
        for _ in range(min(_DROPPED_AT_ONCE, len(self._expired))):
            client, epoch = self._expired.popleft()
            if not self._is_being_taken(client):
                self._store.drop(client, epoch)


_PATIENT_FACTOR = 10
"""A gateway that is declared dead and yet answers is asked less often."""

_AWAY_NS = 1_000_000_000
"""Who comes to ask so late stood still, or its clock jumped: it cannot say that nobody answered."""
_HELD_UP_NS = 20_000_000
"""Who comes to ask so late had too much to do: answers may have come, and wait to be read."""


class IkeVerdict(Enum):
    """What is known of a gateway's IKE daemon."""

    ANSWERS = "answers"
    SILENT = "silent"
    UNDECIDED = "undecided"
    """Asked, and there is still time to answer."""


class IkeLiveness:
    """The questions to one gateway. Begins when the gateway is suspected, ends when it is well or emptied."""

    def __init__(
        self, gateway: GatewayName, addresses: tuple[IpAddress, ...], *, settings: TakeoverSettings
    ) -> None:
        self._gateway = gateway
        self._addresses = addresses
        self._settings = settings
        self._first_unanswered_ns: int | None = None
        self._answered_ns: int | None = None
        self._due_ns: int | None = None

    def tick(self, *, now_ns: int) -> tuple[ProbeIke, ...]:
        """Asks, if it is time to."""
        late_ns = now_ns - self._due_ns if self._due_ns is not None else 0
        if late_ns < 0:
            return ()
        # mark: clock-jump-delays-takeover
        if late_ns >= _AWAY_NS:
            # As at the beginning: one lost answer is not to decide.
            self._first_unanswered_ns = self._answered_ns = None
        elif late_ns >= _HELD_UP_NS and self._first_unanswered_ns is not None:
            self._first_unanswered_ns += late_ns
        interval_ns = self._settings.ike_probe_interval_ns
        if self._answered_ns is not None and self._first_unanswered_ns is None:
            interval_ns = min(_PATIENT_FACTOR * interval_ns, self._settings.ike_veto_ns // 3)
        self._due_ns = now_ns + interval_ns
        if self._first_unanswered_ns is None:
            self._first_unanswered_ns = now_ns
        return tuple(ProbeIke(gateway=self._gateway, address=address) for address in self._addresses)

    def hear_answer(self, address: IpAddress, *, now_ns: int) -> None:
        if address not in self._addresses:
            # Asked by somebody else, who wants to know something else.
            return
        self._answered_ns = now_ns
        self._first_unanswered_ns = None

    def verdict(self, *, round_trip_ns: int, now_ns: int) -> IkeVerdict:
        """Judges by what was answered and by how long questions stay unanswered."""
        if self._answered_ns is not None and now_ns - self._answered_ns < self._settings.ike_veto_ns:
            return IkeVerdict.ANSWERS
        if not self._addresses:
            # Nobody was asked: that is no silence.
            return IkeVerdict.UNDECIDED
        asked_ns = self._first_unanswered_ns
        wait_ns = 2 * round_trip_ns + self._settings.ike_probe_wait_ns
        if asked_ns is not None and now_ns - asked_ns >= wait_ns:
            return IkeVerdict.SILENT
        return IkeVerdict.UNDECIDED

    def next_deadline_ns(self, *, round_trip_ns: int, now_ns: int) -> int:
        """When to ask, or to judge, next."""
        deadlines = [now_ns if self._due_ns is None else self._due_ns]
        if self._first_unanswered_ns is not None:
            wait_ns = 2 * round_trip_ns + self._settings.ike_probe_wait_ns
            deadlines.append(self._first_unanswered_ns + wait_ns)
        if self._answered_ns is not None:
            deadlines.append(self._answered_ns + self._settings.ike_veto_ns)
        return min((due_ns for due_ns in deadlines if due_ns > now_ns), default=now_ns)
