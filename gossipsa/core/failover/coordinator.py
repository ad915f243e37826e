"""Whatever matters to the takeovers of this gateway, as it happens: each becomes an event of `states.py`.

What follows from an event is in takeovers.py and claims.py.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial

from gossipsa.core.failover.announcer import Announcer
from gossipsa.core.failover.claims import Claims
from gossipsa.core.failover.client_context import ClientContext
from gossipsa.core.failover.dead_gateways import DeadGateways
from gossipsa.core.failover.numbers import TakerNumbers
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.pinholes import NatPinholes
from gossipsa.core.failover.priority import TakeoverPriority
from gossipsa.core.failover.states import Event, State
from gossipsa.core.failover.takeovers import Takeovers
from gossipsa.core.model.effects import CloseWindow
from gossipsa.core.model.failover_messages import EndClaims, Offer, OfferClients, OfferOutcome
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import CounterUpdate, RecordVersion
from gossipsa.core.timers import earliest
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ikev2.authenticity import is_recent_request
from gossipsa.ikev2.header import Header
from gossipsa.ipsec.security_association import IkeSpis, SaCounters

_IDLE = frozenset({State.WAITING, State.YIELDED, State.HELD})
"""There may be very many in these states: nothing of them is installed, or claimed."""


class Coordinator(FailoverComponent):
    """All takeovers of this gateway, and its part in those of others.

    Args:
        calls_client_of: hears of an owner that is taken for dead, before a client of it is called.
        awaits_clients_of: True for a gateway whose clients would bring their records.
    """

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        announcer: Announcer,
        calls_client_of: Callable[[GatewayInstance], None],
        open_doors: NatPinholes,
        awaits_clients_of: Callable[[GatewayName], bool] = lambda _: False,
    ) -> None:
        super().__init__(shared)
        self._announcer = announcer
        self._is_leaving = False
        turns, numbers = TakeoverPriority(shared), TakerNumbers(shared)
        self._dead_gateways = DeadGateways(shared, turns=turns, awaits_clients_of=awaits_clients_of)
        self.claims = Claims(shared, numbers=numbers, dead_gateways=self._dead_gateways)
        self.takeovers = Takeovers(
            shared, turns=turns, numbers=numbers, calls_client_of=calls_client_of, open_doors=open_doors
        )

    # What the composition asks

    def state_of(self, client: ClientId) -> State | None:
        """None for a client that is not being taken over."""
        case = self._contexts.being_taken(client)
        if case is None:
            return State.WAITING if client in self._dead_gateways else None
        return case.state

    def states(self) -> Iterator[tuple[ClientId, State]]:
        """All clients that are."""
        for case in self._contexts.takeovers():
            yield case.client, case.state
        for client in self._dead_gateways:
            if self._contexts.being_taken(client) is None:
                yield client, State.WAITING

    def awaited(self) -> Iterator[tuple[IpAddress, tuple[GatewayInstance, ...], int]]:
        """To which address those speak, their replicas, and how many; but for who was called in vain."""
        begun = {case.client: case.attempt.held_until_ns is None for case in self._contexts.takeovers()}
        clients = [client for client, is_untried in begun.items() if is_untried]
        copies = [kept for kept in map(self._store.peek, clients) if kept is not None]
        copies += self._dead_gateways.unbegun_copies(but=begun)
        # Records share these two objects: to compare them by value would take most of the time.
        keys = [(id(kept.address), id(kept.replicas)) for kept in copies]
        alike = dict(zip(keys, copies, strict=True))
        for key, count in Counter(keys).items():
            # mark: address-waits-for-copies
            yield alike[key].address, alike[key].replicas, count

    def count_states(self) -> Counter[State]:
        """Of clients that have a copy here. Those that wait may be very many, and are not looked at."""
        begun = [case for case in self._contexts.takeovers() if case.client in self._store]
        counts = Counter(case.state for case in begun)
        by_owner = Counter(case.attempt.owner for case in begun)
        counts[State.WAITING] += self._dead_gateways.count_unbegun(by_owner)
        return counts

    def is_busy(self, *, now_ns: int) -> bool:
        """True while clients are being moved."""
        return self.takeovers.is_moving or self._dead_gateways.has_backlog(now_ns=now_ns)

    # Time

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return earliest(
            self._dead_gateways.next_deadline_ns(has_room=self.takeovers.room_for_many > 0, now_ns=now_ns),
            self.takeovers.next_deadline_ns(now_ns=now_ns),
        )

    def tick(self, *, now_ns: int) -> None:
        """Whatever is due. Never fails for being called early."""
        for client in self._dead_gateways.tick(room=self.takeovers.room_for_many, now_ns=now_ns):
            record = self._store.get(client) if self._contexts.being_taken(client) is None else None
            if record is not None:
                self.takeovers.begin(record, is_our_turn=True, now_ns=now_ns)
        self.takeovers.tick(now_ns=now_ns)

    def finish(self, *, now_ns: int) -> None:
        """Ends a run of the core: hands out slots, and sends what was gathered."""
        for record in self._contexts.take_released():
            if not self._is_leaving:
                # mark: former-owner-stands-by
                self.takeovers.stand_by(record, now_ns=now_ns)
        self.takeovers.fill_slots(now_ns=now_ns)
        self._notices.send()

    # Membership

    def leave(self, *, now_ns: int) -> None:
        """Ends all takeovers but those whose clients have answered, and begins none any more: whoever hears
        that we left goes on in our place."""
        self._is_leaving = True
        self._dead_gateways.forget_all()
        for case in self._contexts.takeovers():
            # mark: leaving-ends-takeovers
            if case.state is not State.ACTIVATING:
                self.takeovers.superseded(case.client, None, now_ns=now_ns)

    def gateway_suspected(self, name: GatewayName, *, now_ns: int) -> None:
        """Asks its IKE daemon, if any client may have to be taken over."""
        if not self._is_leaving and self._dead_gateways.suspected(name):
            self.tick(now_ns=now_ns)

    def gateway_failed(self, name: GatewayName, *, now_ns: int) -> None:
        self._gateway_lost(name, now_ns)
        if not self._is_leaving:
            self._dead_gateways.failed(name)
            self.tick(now_ns=now_ns)

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        """It learns of a client of its own that may obey us: we may die meanwhile."""
        self._dead_gateways.forget(name)
        idle = []
        for case in self._contexts.takeovers():
            attempt = case.attempt
            if attempt.owner != name or attempt.released or attempt.consented:
                continue
            if case.state in _IDLE:
                idle.append(case.client)
                continue
            may_obey = case.state is State.REDIRECTING or (case.state is State.REMOVING and not attempt.over)
            if may_obey and attempt.redirect is not None:
                self._notices.tell_of_call(case, name, OfferOutcome.CALLED)
            self._contexts.fire(case, Event.OWNER_ALIVE, now_ns=now_ns)
        self._backlog.begin(self._leave_to_living_owner, idle, now_ns=now_ns)

    def _leave_to_living_owner(self, client: ClientId, now_ns: int) -> None:
        case = self._contexts.being_taken(client)
        is_idle = case is not None and case.state in _IDLE and not case.attempt.released
        if case is not None and is_idle and self._peers.is_live(case.attempt.owner):
            self._contexts.fire(case, Event.OWNER_ALIVE, now_ns=now_ns)

    def gateway_left(self, name: GatewayName, *, now_ns: int) -> None:
        """It said goodbye: its clients are not to be taken over, though it may have been suspected."""
        self._gateway_lost(name, now_ns)
        self._dead_gateways.forget(name)

    def gateway_restarted(self, name: GatewayName, *, now_ns: int) -> None:
        """A new boot: whatever it was taking over, it forgot. Whether the old one was suspected no longer
        matters."""
        self._dead_gateways.forget(name)
        self.claims.rival_lost(name, now_ns=now_ns)

    def ike_answered(self, name: GatewayName, address: IpAddress, *, now_ns: int) -> None:
        if self._dead_gateways.ike_answered(name, address, now_ns=now_ns):
            self.tick(now_ns=now_ns)

    def _gateway_lost(self, name: GatewayName, now_ns: int) -> None:
        """It neither takes clients over nor answers any more."""
        self.claims.rival_lost(name, now_ns=now_ns)
        self.claims.holder_lost(name, now_ns=now_ns)

    def hear_end_of_claims(self, sender: GatewayInstance, message: EndClaims, *, now_ns: int) -> None:
        """Who called a client of ours in vain has an old copy, of which we may know nothing."""
        self.claims.hear_end(sender, message, now_ns=now_ns)
        for version in message.versions:
            owned = self._replicator.get(version.client)
            if owned is not None and sender not in owned.copies:
                # mark: stale-copy-corrected
                self._announcer.tell(sender.gateway, version.client)

    # Service addresses

    def address_came(self, address: IpAddress, *, now_ns: int) -> None:
        """Clients that speak to it hear nobody else: whoever was before us lets go of them."""
        self._dead_gateways.order_anew()
        idle = [case.client for case in self._contexts.takeovers() if case.state in _IDLE]
        idle.sort(key=self._store.activity, reverse=True)
        self._backlog.begin(partial(self._take_at, address), idle, now_ns=now_ns)

    def _take_at(self, address: IpAddress, client: ClientId, now_ns: int) -> None:
        case, kept = self._contexts.being_taken(client), self._store.peek(client)
        if case is None or kept is None or kept.address != address:
            return
        if case.state is State.WAITING:
            self.takeovers.take_turn(case, now_ns)
        elif case.state in _IDLE:
            self._contexts.fire(case, Event.RETRY_DUE, now_ns=now_ns)

    def address_left(self, address: IpAddress, *, now_ns: int) -> None:
        """Nobody hears us from there, or ever did: the next taker need not wait for us."""
        for case in self._contexts.takeovers():
            redirect = case.attempt.redirect
            # mark: refused-address-ends-redirects
            if case.state is State.REDIRECTING and redirect and redirect.local.address == address:
                self._contexts.fire(case, Event.UNANSWERED, now_ns=now_ns)

    # Clients that are given to us

    def hear_release(
        self, sender: GatewayInstance, versions: tuple[RecordVersion, ...], *, now_ns: int
    ) -> None:
        """A gateway that started anew holds nothing of these clients: no verdict of death is needed."""
        # mark: leaving-starts-no-takeover
        if self._is_leaving:
            return
        for version in versions:
            record = self._store.get(version.client)
            if record is None or record.owner != sender.gateway or record.epoch > version.epoch:
                continue
            case = self._contexts.being_taken(version.client) or self.takeovers.begin(record, now_ns=now_ns)
            self.takeovers.released(case, now_ns=now_ns)

    def resume(self, record: ClientRecord, *, now_ns: int) -> bool:
        """A client brought its record, which is a copy here by now; False if we take nobody over."""
        if not self._is_leaving:
            self._begin_with_brought(record, now_ns)
        return not self._is_leaving

    def _begin_with_brought(self, record: ClientRecord, now_ns: int) -> None:
        owner = record.owner
        if self._peers.is_alive(owner):
            # A boot that does not know the client finds out, and releases it.
            self._notices.remind_restarted_owner(record)
        elif self._dead_gateways.is_begun(owner):
            self.takeovers.begin(record, now_ns=now_ns)
        elif self._peers.is_live(owner):
            self.gateway_suspected(owner, now_ns=now_ns)
        else:
            self._dead_gateways.failed(owner)
            self.tick(now_ns=now_ns)

    def hear_offers(
        self, sender: GatewayInstance, message: OfferClients, *, willing: bool, now_ns: int
    ) -> None:
        """A living owner wants clients moved to us, if we are willing."""
        for offer in message.offers:
            if offer.client in self._replicator:
                # It answered us, and the owner did not hear of it.
                self._announcer.tell(sender.gateway, offer.client)
                continue
            accepted = willing and not self._is_leaving and self._accept(sender, offer, now_ns)
            outcome = OfferOutcome.ACCEPTED if accepted else OfferOutcome.REFUSED
            self._notices.tell_owner(sender.gateway, offer.client, offer.epoch, outcome)

    def _accept(self, sender: GatewayInstance, offer: Offer, now_ns: int) -> bool:
        """Begins, or goes on with, a planned move; False if we lack what it needs."""
        case = self._contexts.being_taken(offer.client)
        if case is not None:
            # mark: consented-takeover-checked
            return case.attempt.consented and case.attempt.base == offer.epoch
        record = self._store.get(offer.client)
        if (
            record is None
            or (record.owner, record.epoch) != (sender.gateway, offer.epoch)
            or record.epoch.boot != sender.boot
            or record.sequence < offer.sequence
        ):
            return False
        return self.takeovers.begin_with_consent(record, now_ns=now_ns)

    # Results of effects

    def _in_flight(self, client: ClientId, epoch: Epoch) -> ClientContext | None:
        """The client for whose takeover something was done, if that is under way still."""
        case = self._contexts.being_taken(client)
        return case if case is not None and case.attempt.epoch == epoch else None

    def installed(self, client: ClientId, epoch: Epoch, *, now_ns: int) -> None:
        if (case := self._in_flight(client, epoch)) is not None:
            if case.state is State.ACTIVATING:
                case.installed.late_install_done()
            self._contexts.fire(case, Event.INSTALLED, now_ns=now_ns)

    def activated(self, client: ClientId, epoch: Epoch, *, now_ns: int) -> None:
        if (case := self._in_flight(client, epoch)) is not None:
            self._contexts.fire(case, Event.ACTIVATED, now_ns=now_ns)

    def removed(
        self, client: ClientId, epoch: Epoch, counters: tuple[SaCounters, ...], *, now_ns: int
    ) -> None:
        """`counters`: the kernel's last numbers of the client's SAs."""
        # It may have obeyed us, unheard or not yet heard: then they count when it is installed again.
        # mark: counters-kept-after-removal
        self._store.received_here(client, counters)
        case = self._contexts.being_taken(client)
        if case is None:
            return
        attempt, provisional = case.attempt, case.installed.provisional
        if counters and case.state is State.ACTIVATING and provisional is not None:
            # It is being installed anew, and may have sent something since it obeyed.
            self._outbox.do(CloseWindow(client=client, state=provisional, counters=counters))
        elif counters and attempt.with_address and self._peers.is_alive(attempt.owner):
            # At its service address we got its packets without any answer of it, and its owner goes on.
            # mark: standby-counters-sent-to-owner
            update = CounterUpdate(client=client, epoch=attempt.base, counters=counters)
            self._notices.close_windows(attempt.owner, update)
        if attempt.epoch == epoch:
            self._contexts.fire(case, Event.REMOVED, now_ns=now_ns)

    def failed(self, client: ClientId, epoch: Epoch, reason: str, *, now_ns: int) -> bool:
        """Something that may have been for a takeover of ours could not be done.

        Returns:
            True if the client has answered, and is not installed: not yet, or not yet anew.
        """
        case = self._in_flight(client, epoch)
        if case is None:
            return False
        is_missing = case.installed.is_late and case.state is State.ACTIVATING
        self.takeovers.failed(case, reason, now_ns=now_ns)
        return is_missing

    def ike_daemon_began_anew(self) -> None:
        """It has lost the clients that are yet to answer. The kernel has their SAs, and so they may."""
        for case in self._contexts.takeovers():
            if case.state is State.REDIRECTING:
                # mark: lost-by-ike-daemon
                case.installed.ike_daemon_restarted()

    # What clients say

    def ike_received(
        self, header: Header, data: bytes, source: Endpoint, *, now_ns: int
    ) -> list[ClientContext]:
        """Perhaps a client's answer, or a word of a client that is held. Returns who has answered.

        Where an authentic message came from is where the client is (RFC 7296 section 2.23): it may have
        roamed, and a NAT may give it another port towards us than towards its former gateway.
        """
        answered, spis = [], IkeSpis(header.spi_i, header.spi_r)
        self.takeovers.late_rekeys.ike_received(spis, data, now_ns=now_ns)
        for case in self._contexts.listening_on(spis):
            redirect = case.attempt.redirect
            if not header.is_response:
                self._hear_request(case, header, data, source, now_ns)
            elif case.state is State.REDIRECTING and redirect is not None:
                if redirect.hear(data):
                    redirect.remote = source
                    self._contexts.fire(case, Event.ANSWERED, now_ns=now_ns)
                    answered.append(case)
                elif redirect.refusal is not None:
                    self._contexts.fire(case, Event.REFUSED, now_ns=now_ns)
        return answered

    def _hear_request(
        self, case: ClientContext, header: Header, data: bytes, source: Endpoint, now_ns: int
    ) -> None:
        attempt, record = case.attempt, self._store.get(case.client)
        if record is None or not is_recent_request(header, data, record.state.ike_sa):
            return
        is_elsewhere = attempt.redirect is not None and attempt.redirect.remote != source
        attempt.heard_at(source)
        self._contexts.fire(case, Event.CLIENT_SPOKE, now_ns=now_ns)
        # mark: roamed-client-redirected
        if is_elsewhere and attempt.with_address is not None:
            self.takeovers.call_now(record.state.ike_sa.spis, now_ns=now_ns)
