"""Tracks gateways that are suspected, dead or have left, and decides when their clients are taken over.

`DeadGateways` handles gateways that are suspected, are declared dead or have left. Membership only shows that
gossipsa is silent there. The IKE daemon may still be serving its clients, so no takeover begins while it
answers.

`IkeLiveness` sends the liveness probes to one such IKE daemon. Probing starts with the suspicion, so that it
overlaps failure detection and does not delay the takeover.

`LeftGateways` expires the copies of gateways that left the mesh in an orderly way, because they contain keys.
Until then they serve a failover, or a restarted gossipsa that adopts its clients.
"""

from collections import Counter, deque
from collections.abc import Iterator
from enum import Enum

from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.takeover.priority import PendingTakeovers, Sift, TakeoverPriority
from gossipsa.core.failover.takeover.standing_by import StandingBy
from gossipsa.core.model.effects import ProbeIke
from gossipsa.core.model.ineligible_reasons import IneligibleReason, summarise
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.core.model.uplink import Uplink
from gossipsa.core.timers import Timers, earliest
from gossipsa.identifiers import ClientId, Epoch, GatewayName, IpAddress

_RECORDS_READ = 16
_BEGUN_AT_ONCE = 64
"""Takeovers begun in one tick, about 3 ms of work. This bounds how long the answers to the first claims, and
so the first installations, have to wait."""


class _DeadGateway:
    __slots__ = (
        "begun",
        "failed",
        "has_left",
        "liveness",
        "unbegun",
        "vetoed",
    )

    def __init__(self, liveness: IkeLiveness, unbegun: PendingTakeovers) -> None:
        self.liveness = liveness
        self.unbegun = unbegun
        self.failed = False
        self.begun = False
        self.vetoed = False
        self.has_left = False


class DeadGateways(FailoverComponent):
    """Probes the IKE daemons of suspected and dead gateways, and yields their clients in takeover order."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        priority: TakeoverPriority,
        standing_by: StandingBy,
    ) -> None:
        super().__init__(shared)
        self._priority = priority
        self._uplink = shared.uplink
        self._standing_by = standing_by
        self._gateways: dict[GatewayName, _DeadGateway] = {}

    def has_backlog(self, *, now_ns: int) -> bool:
        """Return True if the turn of some dead gateway's client has come. Called in every run."""
        due_ns = self._next_turn_ns() if self._gateways else None
        return due_ns is not None and due_ns <= now_ns

    def __contains__(self, client: ClientId) -> bool:
        """True for a dead gateway's client whose takeover has not begun."""
        copy = self._store.peek(client) if self._gateways else None
        dead = self._gateways.get(copy.owner) if copy is not None else None
        return dead is not None and client in dead.unbegun

    def __iter__(self) -> Iterator[ClientId]:
        """Iterate over the dead gateways' clients whose takeovers have not begun."""
        return (client for dead in self._gateways.values() for client in dead.unbegun if client in self)

    def count_unbegun(self, begun: Counter[GatewayName]) -> int:
        """Count the takeovers that have not begun. `begun` has the number of running ones for each owner."""
        return sum(
            max(0, min(len(dead.unbegun), self._store.count_of(name) - begun[name]))
            for name, dead in self._gateways.items()
        )

    def suspected(self, name: GatewayName) -> bool:
        """Start probing a suspected gateway. Return False if probes already run or are not needed."""
        if name in self._gateways or not self._may_have_clients_of(name):
            return False
        self._watch(name)
        return True

    def failed(self, name: GatewayName) -> None:
        """Record that membership has declared the gateway dead."""
        self.reorder()
        if name not in self._gateways:
            self._watch(name)
        self._gateways[name].failed = True
        if all(other == self._me.gateway for other in self._peers.live()):
            self._isolation.left_alone(self._gateways)

    def left(self, name: GatewayName) -> None:
        """Watch a gateway that has left the mesh. Its clients fail over if its IKE daemon stops answering."""
        self.forget(name)
        self.failed(name)
        self._gateways[name].has_left = True

    def address_came(self, address: IpAddress) -> None:
        """Begin the takeover of a service address's clients, even if their owner's IKE daemon answers."""
        for name, dead in self._gateways.items():
            if dead.failed and not dead.begun:
                copies = ((client, self._store.peek(client)) for client in self._store.clients_of(name))
                dead.unbegun.add(client for client, copy in copies if copy and copy.address == address)
        self.reorder()

    def is_begun(self, name: GatewayName) -> bool:
        """True once the gateway is declared dead and its IKE daemon is silent too."""
        return name in self._gateways and self._gateways[name].begun

    def is_vetoed(self, name: GatewayName) -> bool:
        """True while the gateway's IKE daemon is being probed, and takeovers may not begin."""
        return name in self._gateways and not self._gateways[name].begun

    def reorder(self) -> None:
        """Recompute the takeover order, after a replica has failed or a service address has moved."""
        for dead in self._gateways.values():
            dead.unbegun.reorder()

    def forget(self, name: GatewayName) -> None:
        """Stop tracking a gateway that is alive again, has restarted or has left."""
        self._gateways.pop(name, None)
        self._contexts.unbegun.pop(name, None)
        self._isolation.forget(name)

    def forget_all(self) -> None:
        """Stop tracking all gateways."""
        self._gateways.clear()
        self._contexts.unbegun.clear()

    def ike_answered(self, name: GatewayName, address: IpAddress, *, now_ns: int) -> bool:
        """Record an answer to a liveness probe. Return False if the gateway is not being tracked."""
        dead = self._gateways.get(name)
        if dead is not None:
            dead.liveness.hear_answer(address, now_ns=now_ns)
            if dead.begun and self._is_probed(name, dead) and address in self._peers.ike_addresses(name):
                self._isolation.ike_answered(name, now_ns=now_ns)
        return dead is not None

    def pending(self) -> list[tuple[GatewayName, PendingTakeovers]]:
        """Return the dead gateways that have clients whose takeovers have not begun."""
        return [(name, dead.unbegun) for name, dead in self._gateways.items() if dead.unbegun]

    def tick(self, *, room: int, sift: Sift | None = None, now_ns: int) -> Iterator[ClientId]:
        """Send and evaluate probes, and yield the clients whose turn has come, up to `room` per gateway."""
        for name, dead in tuple(self._gateways.items()):
            if dead.begun or dead.unbegun:
                yield from dead.unbegun.take(min(room, _BEGUN_AT_ONCE), sift=sift, now_ns=now_ns)
            if self._is_probed(name, dead):
                for probe in dead.liveness.tick(now_ns=now_ns):
                    self._outbox.do(probe)
            if dead.failed and not dead.begun:
                self._judge(name, dead, now_ns)

    def _is_probed(self, name: GatewayName, dead: _DeadGateway) -> bool:
        """Without witnesses, probing continues during the takeover. It finds the end of a partition first."""
        if not dead.begun:
            return True
        return self._isolation.is_in_doubt(name) and self._store.has_any_of(name)

    def next_deadline_ns(self, *, has_room: bool, now_ns: int) -> int | None:
        if not self._gateways:
            return None
        deadlines = [
            dead.liveness.next_deadline_ns(round_trip_ns=self._peers.round_trip_ns(name), now_ns=now_ns)
            for name, dead in self._gateways.items()
            if self._is_probed(name, dead)
        ]
        turn_ns = self._next_turn_ns() if has_room else None
        if turn_ns is not None:
            deadlines.append(max(turn_ns, now_ns))
        return min(deadlines, default=None)

    def _next_turn_ns(self) -> int | None:
        return earliest(*[dead.unbegun.next_due_ns() for dead in self._gateways.values()])

    def _may_have_clients_of(self, name: GatewayName) -> bool:
        """True if there are copies of the gateway's clients, or its clients may arrive with tickets.

        Any gateway may also have taken over a client that this one has released.
        """
        has_any_of = self._store.has_any_of
        has_released = bool(self._shared.departures) or has_any_of(self._me.gateway)
        return has_any_of(name) or self._standing_by.has_any_of(name) or has_released

    def _watch(self, name: GatewayName) -> None:
        addresses = self._peers.ike_addresses(name) or self._addresses_in_records(name)
        self._gateways[name] = _DeadGateway(
            IkeLiveness(name, addresses, settings=self._settings, uplink=self._uplink),
            PendingTakeovers(name, store=self._store, priority=self._priority),
        )
        self._contexts.unbegun[name] = self._gateways[name].unbegun

    def _addresses_in_records(self, name: GatewayName) -> tuple[IpAddress, ...]:
        """Return a gateway's IKE addresses from its clients' records, for use if it has announced none."""
        addresses: dict[IpAddress, None] = {}
        for client in self._store.clients_of(name)[:_RECORDS_READ]:
            record = self._store.get(client)
            assert record is not None
            addresses[record.state.ike_sa.local.address] = None
        return tuple(addresses)

    def _judge(self, name: GatewayName, dead: _DeadGateway, now_ns: int) -> None:
        """Veto or begin the takeover of a dead gateway's clients, depending on the liveness probes."""
        if not self._may_have_clients_of(name):
            # Nothing to take over. Forget the gateway, because many may be known by name only.
            self.forget(name)
            return
        verdict = dead.liveness.verdict(round_trip_ns=self._peers.round_trip_ns(name), now_ns=now_ns)
        if dead.has_left and not dead.vetoed:
            # Wait for a first answer. If a firewall drops probes, stopping gossipsa must not move clients.
            dead.vetoed = verdict is IkeVerdict.ANSWERS
        elif verdict is IkeVerdict.ANSWERS and not dead.vetoed:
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
            self._report_ineligible(name, Counter(map(IneligibleReason.of, self._store.obstacles_of(name))))

    def _report_ineligible(self, name: GatewayName, counts: Counter[str]) -> None:
        """Report the clients that cannot be served here. They are held for another replica or the owner."""
        if counts:
            self._outbox.report(
                "clients-left-behind", gateway=name, count=counts.total(), detail=summarise(counts)
            )


_DROPPED_AT_ONCE = 512
"""Copies dropped in one tick, about 10 ms of work."""


class LeftGateways(FailoverComponent):
    """Drops the copies of a gateway that has left the mesh and does not return within `hold_ns`."""

    def __init__(self, shared: FailoverDependencies, *, dead_gateways: DeadGateways) -> None:
        super().__init__(shared)
        self._dead_gateways = dead_gateways
        self._timers: Timers[GatewayName] = Timers()
        self._expired: deque[tuple[ClientId, Epoch]] = deque()
        """Expired copies that have not been dropped yet."""

    def left(self, name: GatewayName, *, now_ns: int) -> None:
        """Start the expiry timer for a gateway's copies."""
        self._timers.set(name, now_ns + self._settings.hold_ns)

    def alive(self, name: GatewayName) -> None:
        """Cancel the expiry timer. The gateway is back, and will ask for its records."""
        self._timers.cancel(name)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return earliest(now_ns if self._expired else None, self._timers.next_deadline_ns())

    def tick(self, *, now_ns: int) -> None:
        """Drop a batch of expired copies, except those that are being taken over."""
        for name in self._timers.pop_due(now_ns):
            clients = self._store.clients_of(name)
            if clients:
                self._outbox.report("copies-expired", gateway=name, count=len(clients))
            for client in clients:
                copy = self._store.peek(client)
                assert copy is not None
                self._expired.append((client, copy.epoch))
        for _ in range(min(_DROPPED_AT_ONCE, len(self._expired))):
            client, epoch = self._expired.popleft()
            if not self._contexts.is_being_taken(client) and client not in self._dead_gateways:
                self._store.drop(client, epoch)


_BACKOFF_FACTOR = 10
"""Lengthens the probe interval while the IKE daemon answers."""

_STALLED_NS = 1_000_000_000
"""A tick this late means that this host stalled or its clock jumped. Missing answers prove nothing then."""
_DELAYED_NS = 20_000_000
"""A tick this late means that this host is overloaded. Answers may have arrived and be waiting unread."""


class IkeVerdict(Enum):
    """The result of probing a gateway's IKE daemon."""

    ANSWERS = "answers"
    SILENT = "silent"
    UNDECIDED = "undecided"
    """There is still time for an answer, or no address to probe."""


class IkeLiveness:
    """Probes one gateway's IKE daemon, from the suspicion until the gateway recovers or is found silent."""

    def __init__(
        self,
        gateway: GatewayName,
        addresses: tuple[IpAddress, ...],
        *,
        settings: TakeoverSettings,
        uplink: Uplink,
    ) -> None:
        self._uplink = uplink
        self._gateway = gateway
        self._addresses = addresses
        self._settings = settings
        self._first_unanswered_ns: int | None = None
        self._answered_ns: int | None = None
        self._due_ns: int | None = None

    def tick(self, *, now_ns: int) -> tuple[ProbeIke, ...]:
        """Return the probes that are due, one for each address."""
        late_ns = now_ns - self._due_ns if self._due_ns is not None else 0
        if late_ns < 0:
            return ()
        # mark: clock-jump-delays-takeover
        if late_ns >= _STALLED_NS:
            # Start over, so that a single lost answer cannot decide.
            self._first_unanswered_ns = self._answered_ns = None
        elif late_ns >= _DELAYED_NS and self._first_unanswered_ns is not None:
            self._first_unanswered_ns += late_ns
        interval_ns = self._settings.ike_probe_interval_ns
        if self._answered_ns is not None and self._first_unanswered_ns is None:
            interval_ns = min(_BACKOFF_FACTOR * interval_ns, self._settings.ike_veto_ns // 3)
        self._due_ns = now_ns + interval_ns
        if self._first_unanswered_ns is None:
            self._first_unanswered_ns = now_ns
        return tuple(ProbeIke(gateway=self._gateway, address=address) for address in self._addresses)

    def hear_answer(self, address: IpAddress, *, now_ns: int) -> None:
        if address not in self._addresses:
            # This address is not being probed.
            return
        self._answered_ns = now_ns
        self._first_unanswered_ns = None

    def verdict(self, *, round_trip_ns: int, now_ns: int) -> IkeVerdict:
        """Return ANSWERS within `ike_veto_ns` of an answer. After that, SILENT once a probe has timed out."""
        if self._answered_ns is not None and now_ns - self._answered_ns < self._settings.ike_veto_ns:
            return IkeVerdict.ANSWERS
        if not self._addresses:
            # No probe was sent, so the silence proves nothing.
            return IkeVerdict.UNDECIDED
        asked_ns = self._first_unanswered_ns
        wait_ns = 2 * round_trip_ns + self._settings.ike_probe_wait_ns
        if asked_ns is not None and self._uplink.has_worked(since_ns=asked_ns, for_ns=wait_ns, now_ns=now_ns):
            return IkeVerdict.SILENT
        return IkeVerdict.UNDECIDED

    def next_deadline_ns(self, *, round_trip_ns: int, now_ns: int) -> int:
        """Return when the next probe is due or the verdict can change."""
        deadlines = [now_ns if self._due_ns is None else self._due_ns]
        if self._first_unanswered_ns is not None:
            wait_ns = 2 * round_trip_ns + self._settings.ike_probe_wait_ns
            deadlines.append(self._first_unanswered_ns + wait_ns)
        if self._answered_ns is not None:
            deadlines.append(self._answered_ns + self._settings.ike_veto_ns)
        return min((due_ns for due_ns in deadlines if due_ns > now_ns), default=now_ns)
