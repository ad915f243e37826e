"""The entry point for takeovers: turns inputs into events of the state machine in `states.py`.

The inputs are membership changes, service address moves, mesh messages, results of effects, and clients' IKE
messages. takeovers.py has the actions that the events trigger.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from functools import partial

from gossipsa.core.failover.hot_standby.arming import Arming
from gossipsa.core.failover.hot_standby.group_grants import GroupGrants
from gossipsa.core.failover.hot_standby.groups import Cause, GroupTakeovers
from gossipsa.core.failover.keys.lifetimes import Lifetimes
from gossipsa.core.failover.keys.numbers import TakeoverNumbers
from gossipsa.core.failover.protection.eligibility import Eligibility
from gossipsa.core.failover.state.attempt import Exposure
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.redirect import is_address_update
from gossipsa.core.failover.state.states import AWAITING_CLIENT, Event, State
from gossipsa.core.failover.takeover.announcer import Announcer
from gossipsa.core.failover.takeover.claims import Claims
from gossipsa.core.failover.takeover.dead_gateways import DeadGateways, LeftGateways
from gossipsa.core.failover.takeover.pinholes import NatPinholes
from gossipsa.core.failover.takeover.priority import TakeoverPriority
from gossipsa.core.failover.takeover.redirected_owners import RedirectedOwners
from gossipsa.core.failover.takeover.serving import Reason, why_not_serve, why_wait_is_normal
from gossipsa.core.failover.takeover.serving_facts import ClientFacts, Step
from gossipsa.core.failover.takeover.sleepers import Sleepers
from gossipsa.core.failover.takeover.standing_by import StandingBy
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.model.failover_messages import (
    Claim,
    ClaimGroup,
    EndClaims,
    Offer,
    OfferClients,
    OfferOutcome,
)
from gossipsa.core.model.ike_daemon import NOT_INSTALLED
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import CounterUpdate, RecordVersion
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.timers import earliest
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ikev2.authenticity import is_recent_request
from gossipsa.ikev2.header import Header
from gossipsa.ipsec.security_association import IkeSpis, SaCounters

_IDLE = frozenset({State.WAITING, State.YIELDED, State.HELD})
"""Takeover states in which nothing is claimed or installed. They can hold very many clients, so bulk changes
go through the backlog."""


class Coordinator(FailoverComponent):
    """Drives this gateway's takeovers, and its part in the takeovers of other replicas."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        announcer: Announcer,
        redirected_owners: RedirectedOwners,
        pinholes: NatPinholes,
        standing_by: StandingBy,
        lifetimes: Lifetimes,
        eligibility: Eligibility,
    ) -> None:
        super().__init__(shared)
        self._announcer = announcer
        self._is_leaving = False
        self._sleepers = Sleepers(shared)
        priority, numbers = TakeoverPriority(shared), TakeoverNumbers(shared)
        self._numbers = numbers
        self._priority = priority
        self._dead_gateways = DeadGateways(shared, priority=priority, standing_by=standing_by)
        self.claims = Claims(shared, numbers=numbers, dead_gateways=self._dead_gateways)
        self.takeovers = Takeovers(
            shared,
            priority=priority,
            numbers=numbers,
            lifetimes=lifetimes,
            redirected_owners=redirected_owners,
            pinholes=pinholes,
            dead_gateways=self._dead_gateways,
        )
        self.arming = Arming(
            shared, installs=self.takeovers.installs, lifetimes=lifetimes, eligibility=eligibility
        )
        self.groups = GroupTakeovers(
            shared,
            arming=self.arming,
            takeovers=self.takeovers,
            numbers=numbers,
            pinholes=pinholes,
            redirected_owners=redirected_owners,
        )
        self.grants = GroupGrants(shared, claims=self.claims, priority=priority, groups=self.groups)
        self.left_gateways = LeftGateways(shared, dead_gateways=self._dead_gateways)

    # Queries

    def _deferred(self) -> list[tuple[GatewayName, State, Mapping[ClientId, object]]]:
        return [*self.groups.deferred(), *self.grants.deferred()]

    def state_of(self, client: ClientId) -> State | None:
        """Return the client's takeover state, or None if it is not being taken over."""
        if client in self._contexts.deferred:
            return next(state for _, state, clients in self._deferred() if client in clients)
        context = self._contexts.single_takeover(client)
        if context is None:
            return State.WAITING if client in self._dead_gateways else None
        return context.state

    def states(self) -> Iterator[tuple[ClientId, State]]:
        """Yield every client that is being taken over or waits for its turn, with its state."""
        for context in self._contexts.takeovers():
            yield context.client, context.state
        for _, state, clients in self._deferred():
            yield from dict.fromkeys(clients, state).items()
        for client in self._dead_gateways:
            if not self._contexts.is_being_taken(client):
                yield client, State.WAITING

    def why_not_served(self, client: ClientId, *, now_ns: int) -> Reason | None:
        """Return what keeps a client's takeover from its next step, for `gossipsa explain`."""
        context, copy = self._contexts.single_takeover(client), self._store.peek(client)
        if context is not None:
            if context.state in (State.READY, State.ACTIVATING):
                return None
            facts = ClientFacts(self._shared, context, Step.after(context.state), now_ns)
            return why_wait_is_normal(facts) or why_not_serve(facts)
        if copy is not None and self._dead_gateways.is_vetoed(copy.owner):
            return Reason.OWNER_ANSWERS
        return self.groups.why_not_served(client)

    def sleepers(self) -> dict[ClientId, State]:
        """Return the clients whose takeovers wait only for their packets or for another holder, by state."""
        if self._advertised_addresses.is_in_one_place:
            return {}
        found = {
            each.client: each.state for each in filter(self._sleepers.is_asleep, self._contexts.takeovers())
        }
        if answering := self._advertised_addresses.answering():
            copies = ((client, state, self._store.peek(client)) for client, state in self.states())
            found |= {client: state for client, state, copy in copies if copy and copy.address in answering}
        return found

    def count_states(self) -> Counter[State]:
        """Count the takeovers of stored copies by state, without visiting those that have not begun."""
        begun = [context for context in self._contexts.takeovers() if context.client in self._store]
        counts = Counter(context.state for context in begun)
        by_owner = Counter(context.attempt.owner for context in begun)
        for owner, state, clients in self._deferred():
            counts[state] += len(clients)
            by_owner[owner] += len(clients)
        counts[State.WAITING] += self._dead_gateways.count_unbegun(by_owner)
        return counts

    def is_busy(self, *, now_ns: int) -> bool:
        """True while takeovers are running or due."""
        return self.takeovers.is_moving or bool(self.groups) or self._dead_gateways.has_backlog(now_ns=now_ns)

    # Timers

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return earliest(
            self._dead_gateways.next_deadline_ns(has_room=self.takeovers.room_for_many > 0, now_ns=now_ns),
            self.takeovers.next_deadline_ns(now_ns=now_ns),
        )

    def tick(self, *, now_ns: int) -> None:
        """Send due liveness probes, and claim the clients whose turn has come. Safe to call early."""
        for owner, pending in self._dead_gateways.pending():
            pending.withdraw(partial(self.groups.take_at_addresses, owner, now_ns=now_ns))
        sift = partial(self.groups.take, now_ns=now_ns)
        for client in self._dead_gateways.tick(room=self.takeovers.room_for_many, sift=sift, now_ns=now_ns):
            record = self._store.get(client) if self._contexts.detach(client) is None else None
            if record is not None:
                self.takeovers.begin(record, is_our_turn=True, now_ns=now_ns)
        self.takeovers.tick(now_ns=now_ns)

    def finish(self, *, now_ns: int) -> None:
        """End a run of the core: stand by for released clients, fill free slots, and send the notices."""
        for record in self._contexts.take_released():
            if not self._is_leaving:
                # mark: former-owner-stands-by
                self.takeovers.stand_by(record, now_ns=now_ns)
        has_backlog = self._dead_gateways.has_backlog(now_ns=now_ns) or self.groups.is_urgent(now_ns=now_ns)
        self.takeovers.fill_slots(has_backlog=has_backlog, now_ns=now_ns)
        self._notices.send()

    # Membership

    def leave(self, *, now_ns: int) -> None:
        """Abort all takeovers whose clients have not answered, and begin no more.

        The other replicas continue when they learn that this gateway has left the mesh.
        """
        self._is_leaving = True
        self._dead_gateways.forget_all()
        for client in tuple(self._contexts.deferred):
            self._contexts.detach(client)
        for context in self._contexts.takeovers():
            # mark: leaving-ends-takeovers
            if context.state is not State.ACTIVATING:
                self.takeovers.superseded(context.client, None, now_ns=now_ns)

    def gateway_suspected(self, name: GatewayName, *, now_ns: int) -> None:
        """Start probing a suspected gateway's IKE daemon, if its clients may have to be taken over."""
        if not self._is_leaving and self._dead_gateways.suspected(name):
            self.tick(now_ns=now_ns)

    def gateway_failed(self, name: GatewayName, *, now_ns: int) -> None:
        """Handle a gateway that is declared dead. Takeovers begin once its IKE daemon is silent too."""
        self._gateway_lost(name, now_ns)
        if not self._is_leaving:
            self.takeovers.replica_failed(now_ns=now_ns)
            self._dead_gateways.failed(name)
            self.tick(now_ns=now_ns)

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        """Abort the takeovers of a gateway that is alive after all, unless the client was sent anything.

        The owner is told at once which of its clients have been redirected. It can then reclaim them even if
        this gateway dies before it reports the outcome.
        """
        self._dead_gateways.forget(name)
        idle = []
        for context in self._contexts.takeovers():
            attempt = context.attempt
            if attempt.owner != name or attempt.released or attempt.consented:
                continue
            if context.state in _IDLE:
                idle.append(context.client)
                continue
            may_confirm = context.state in AWAITING_CLIENT or (
                context.state is State.REMOVING and not attempt.over
            )
            is_sending = attempt.exposure is Exposure.ESP and context.state is State.INSTALLING
            if is_sending or (may_confirm and (attempt.redirect is not None or attempt.has_sent)):
                self._notices.report_redirect(context, name, OfferOutcome.REDIRECTED)
            if attempt.exposure is not Exposure.ESP:
                self._contexts.fire(context, Event.OWNER_ALIVE, now_ns=now_ns)
        self._backlog.begin(self._leave_to_living_owner, idle, now_ns=now_ns)

    def _leave_to_living_owner(self, client: ClientId, now_ns: int) -> None:
        context = self._contexts.detach(client)
        is_idle = context is not None and context.state in _IDLE and not context.attempt.released
        if context is not None and is_idle and self._peers.is_live(context.attempt.owner):
            self._contexts.fire(context, Event.OWNER_ALIVE, now_ns=now_ns)

    def gateway_left(self, name: GatewayName, *, now_ns: int) -> None:
        """Handle a gateway that left the mesh. Its clients stay with it while its IKE daemon answers."""
        self._gateway_lost(name, now_ns)
        if not self._is_leaving:
            self._dead_gateways.left(name)

    def gateway_restarted(self, name: GatewayName, *, now_ns: int) -> None:
        """Handle a new instance of a gateway. The old instance's claims and any suspicion of it are void."""
        self._dead_gateways.forget(name)
        self.claims.rival_lost(name, now_ns=now_ns)

    def ike_answered(self, name: GatewayName, address: IpAddress, *, now_ns: int) -> None:
        if self._dead_gateways.ike_answered(name, address, now_ns=now_ns):
            self.tick(now_ns=now_ns)

    def _gateway_lost(self, name: GatewayName, now_ns: int) -> None:
        """Stop waiting for a gateway's takeovers, and for its answers to claims."""
        self.claims.rival_lost(name, now_ns=now_ns)
        self.claims.replica_lost(name, now_ns=now_ns)

    def hear_claim(self, sender: GatewayInstance, message: Claim, *, now_ns: int) -> None:
        """Answer another replica's claims for single clients, which may be in a group here."""
        outbid_by = [self.groups.outbids(claim.client, claim.epoch) for claim in message.claims]
        self.claims.hear_claim(sender, message, outbid_by=outbid_by, now_ns=now_ns)

    def hear_group_claim(self, sender: GatewayInstance, claim: ClaimGroup, *, now_ns: int) -> None:
        """Answer the claim. The granted clients no longer wait for this gateway's turn."""
        self.grants.hear(sender, claim, now_ns=now_ns)
        deferred = self._contexts.deferred
        for _, pending in self._dead_gateways.pending():
            pending.withdraw(lambda waiting: {c for c in claim.clients if c in waiting and c in deferred})

    def hear_end_of_claims(self, sender: GatewayInstance, message: EndClaims, *, now_ns: int) -> None:
        """Handle the end of another gateway's claims.

        If it claimed a client that is owned here and is not one of its replicas, it has a stale copy. An
        ownership announcement makes it drop that copy.
        """
        self.claims.hear_end(sender, message, now_ns=now_ns)
        for version in message.versions:
            owned = self._replicator.get(version.client)
            if owned is not None and sender not in owned.copies:
                # mark: stale-copy-corrected
                self._announcer.tell(sender.gateway, version.client)

    # Service addresses

    def address_came(self, address: IpAddress, *, now_ns: int) -> None:
        """Start the waiting takeovers of a service address's clients, now that this gateway holds it.

        No other gateway can reach those clients, so there is no reason to wait for nearer replicas.
        """
        self._dead_gateways.address_came(address)
        self.grants.address_came(address)
        idle = [context.client for context in self._contexts.takeovers() if context.state in _IDLE]
        idle.sort(key=self._store.activity, reverse=True)
        self._backlog.begin(partial(self._take_with_address, address), idle, now_ns=now_ns)

    def address_passed(self, sender: GatewayInstance, address: IpAddress, *, now_ns: int) -> None:
        if not self._is_leaving:
            self.groups.address_passed(sender, address, now_ns=now_ns)

    def _take_with_address(self, address: IpAddress, client: ClientId, now_ns: int) -> None:
        context, copy = self._contexts.detach(client), self._store.peek(client)
        if context is None or copy is None or copy.address != address:
            return
        if context.state is State.WAITING:
            self.takeovers.take_turn(context, now_ns)
        elif context.state in _IDLE:
            self._contexts.fire(context, Event.RETRY_DUE, now_ns=now_ns)

    def address_left(self, address: IpAddress, *, now_ns: int) -> None:
        """Abort the redirects from an address that was lost or could not be added.

        They cannot reach the client, and the address's next holder would have to wait for them.
        """
        self._dead_gateways.reorder()
        for context in self._contexts.takeovers():
            redirect = context.attempt.redirect
            source = redirect.local.address if redirect else context.attempt.with_address
            # mark: refused-address-ends-redirects
            if context.state in AWAITING_CLIENT and source == address:
                self._contexts.fire(context, Event.UNANSWERED, now_ns=now_ns)

    # Releases, tickets and offers

    def hear_release(
        self, sender: GatewayInstance, versions: tuple[RecordVersion, ...], *, now_ns: int
    ) -> None:
        """Take over clients that their live owner has released, for example after a restart."""
        if self._is_leaving:
            return
        copies = {
            each.client: copy
            for each in versions
            if (copy := self._store.peek(each.client))
            and copy.owner == sender.gateway
            and copy.epoch <= each.epoch
        }
        first = [
            client
            for client, copy in copies.items()
            if self.arming.is_armed(client) and not self._priority.wait_ns(copy.replicas, copy.address)
        ]
        self.groups.take(sender.gateway, first, Cause.RELEASED, now_ns=now_ns)
        for client in copies:
            if self.groups.released(client, now_ns=now_ns) or self.grants.released(client):
                continue
            record = self._store.get(client)
            assert record is not None
            context = self._contexts.detach(client) or self.takeovers.begin(record, now_ns=now_ns)
            if context.in_takeover is not None:
                self.takeovers.released(context, now_ns=now_ns)
            else:
                # The client's address is not here yet, so the new takeover has left it to the live owner.
                until_ns = now_ns + self._sleepers.hold_ns(record.state.ike_sa.local.address)
                # mark: released-before-its-address-came
                self.takeovers.join(record, is_released=True, until_ns=until_ns, now_ns=now_ns)

    def resume(self, record: ClientRecord, *, now_ns: int) -> bool:
        """Handle a record from a client's ticket, which is already in the store.

        Returns:
            False if this gateway is leaving the mesh, and takes no client over.
        """
        if not self._is_leaving:
            self._begin_from_ticket(record, now_ns)
        return not self._is_leaving

    def _begin_from_ticket(self, record: ClientRecord, now_ns: int) -> None:
        owner = record.owner
        if self._peers.is_alive(owner):
            # A restarted owner gets the record, and releases the client if it does not have it.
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
        """Accept or refuse each client that its owner offers in a switchover."""
        for offer in message.offers:
            if offer.client in self._replicator:
                # The switchover is complete, but the former owner has missed the announcement.
                self._announcer.tell(sender.gateway, offer.client)
                continue
            accepted = willing and not self._is_leaving and self._accept(sender, offer, now_ns)
            outcome = OfferOutcome.ACCEPTED if accepted else OfferOutcome.REFUSED
            self._notices.tell_owner(sender.gateway, offer.client, offer.epoch, outcome)

    def _accept(self, sender: GatewayInstance, offer: Offer, now_ns: int) -> bool:
        """Begin a switchover, or confirm a repeated offer. Return False to refuse the offer."""
        context = self._contexts.detach(offer.client)
        if context is not None:
            # mark: consented-takeover-checked
            return context.attempt.consented and context.attempt.base == offer.epoch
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

    def armed(self, refused: tuple[ClientId, ...]) -> None:
        """Handle `ClientsArmed`. A client that was armed after its owner's death can still join a group."""
        self.arming.confirmed(refused)
        for owner, pending in self._dead_gateways.pending():
            if owner in self.arming.counts():
                pending.sift_again()

    def _in_flight(self, client: ClientId, epoch: Epoch) -> ClientContext | None:
        """Return the client's context if its takeover under `epoch` is still in progress."""
        context = self._contexts.single_takeover(client)
        return context if context is not None and context.attempt.epoch == epoch else None

    def installed(self, client: ClientId, epoch: Epoch, *, now_ns: int) -> None:
        if (context := self._in_flight(client, epoch)) is not None:
            if context.state is State.ACTIVATING:
                context.installed.is_late = False
            self.takeovers.installed(context, now_ns=now_ns)

    def activated(self, client: ClientId, epoch: Epoch, *, now_ns: int) -> None:
        if (context := self._in_flight(client, epoch)) is not None:
            self._contexts.fire(context, Event.ACTIVATED, now_ns=now_ns)

    def removed(
        self, client: ClientId, epoch: Epoch, counters: tuple[SaCounters, ...], *, now_ns: int
    ) -> None:
        """Handle the removal of a client's SAs. `counters` are their last values in the kernel."""
        # The client may have sent ESP here without a response arriving. Keep the counters for the replay
        # windows of a later installation.
        # mark: counters-kept-after-removal
        self._store.received_here(client, counters)
        context = self._contexts.detach(client)
        if context is None:
            return
        attempt = context.attempt
        # The driver carries the replay windows over to reinstalled SAs.
        is_reinstalled = context.state is State.ACTIVATING and context.installed.provisional is not None
        if counters and not is_reinstalled and attempt.with_address and self._peers.is_alive(attempt.owner):
            # The client's packets arrived here while this gateway held the service address, but the owner
            # keeps the client. Its replay windows must cover those packets.
            # mark: standby-counters-sent-to-owner
            update = CounterUpdate(client=client, epoch=attempt.base, counters=counters)
            self._notices.close_windows(attempt.owner, update)
        if attempt.epoch == epoch:
            self._contexts.fire(context, Event.REMOVED, now_ns=now_ns)

    def numbers_spent(self, client: ClientId, epoch: Epoch) -> None:
        """Give up the numbers of a failed installation, so that the retry takes a fresh range."""
        context = self._in_flight(client, epoch)
        if context is not None and context.attempt.record is not None:
            self._numbers.spend(context.attempt, context.attempt.record)

    def failed(self, client: ClientId, epoch: Epoch, reason: str, *, now_ns: int) -> bool:
        """Handle a failed effect, which may belong to a takeover.

        Returns:
            True if the client has already answered, but its SAs are not installed.
        """
        context = self._in_flight(client, epoch)
        if context is None:
            return False
        is_missing = (
            context.installed.is_late or reason == NOT_INSTALLED
        ) and context.state is State.ACTIVATING
        self.takeovers.failed(context, reason, now_ns=now_ns)
        return is_missing

    def ike_daemon_restarted(self) -> None:
        """Mark the clients that are being redirected as lost by the restarted IKE daemon.

        The kernel still has their SAs, so the takeovers continue. Each client is restored after activation.
        """
        for context in self._contexts.takeovers():
            if context.state in AWAITING_CLIENT:
                # mark: lost-by-ike-daemon
                context.installed.lost_by_ike_daemon = True

    # IKE messages from clients

    def ike_received(
        self, header: Header, data: bytes, source: Endpoint, *, to: IpAddress | None = None, now_ns: int
    ) -> list[ClientContext]:
        """Pass an IKE message to the takeovers on its IKE_SA. Return those whose redirect it confirms.

        A request makes a held or yielded takeover retry at once. The source of an authentic message becomes
        the client's address (RFC 7296 section 2.23): the client may have roamed, and a NAT may map it to
        another port for this gateway than for its former owner.

        Args:
            to: the address at which the message has arrived. None if another gateway has relayed it.
        """
        answered, spis = [], IkeSpis(header.spi_i, header.spi_r)
        self.takeovers.late_rekeys.ike_received(spis, data, now_ns=now_ns)
        for context in self._contexts.listening_on(spis):
            redirect = context.attempt.redirect
            if not header.is_response:
                self._handle_request(context, header, data, source, to=to, now_ns=now_ns)
            elif context.state is State.REDIRECTING and redirect is not None:
                attempt, expected = context.attempt, redirect.next_message_id
                is_here = attempt.updated_at == redirect.local.address
                if redirect.hear(data, has_asked=attempt.remote is not None, is_here=is_here):
                    redirect.remote = source
                    self._contexts.fire(context, Event.ANSWERED, now_ns=now_ns)
                    answered.append(context)
                elif redirect.refusal is not None:
                    self._contexts.fire(context, Event.REFUSED, now_ns=now_ns)
                elif is_here and redirect.next_message_id > expected:
                    # A refusal has no cookie, so only the response to the next request confirms.
                    self.takeovers.redirect_again(context, now_ns=now_ns)
        return answered

    def _handle_request(
        self,
        context: ClientContext,
        header: Header,
        data: bytes,
        source: Endpoint,
        *,
        to: IpAddress | None,
        now_ns: int,
    ) -> None:
        attempt, record = context.attempt, self._store.get(context.client)
        if record is None or not is_recent_request(header, data, record.state.ike_sa):
            return
        is_elsewhere = attempt.redirect is not None and attempt.redirect.remote != source
        attempt.heard_at(source)
        # Nothing may answer this transmission, so the rekey has to wait for the next.
        context.evidence.asked_ns = now_ns
        spis = record.state.ike_sa.spis
        context.installed.unheard = SentRequest(spis=spis, message_id=header.message_id)
        is_own = to is not None and not self._advertised_addresses.is_service_address(to)
        if is_own and data != attempt.request and is_address_update(data, record.state.ike_sa):
            # mark: roaming-client-is-here
            attempt.updated_at, attempt.request = to, data
            if context.state is State.REDIRECTING and attempt.redirect is not None:
                attempt.redirect.client_is_here()
                self.takeovers.redirect_again(context, now_ns=now_ns)
        self._contexts.fire(context, Event.CLIENT_SPOKE, now_ns=now_ns)
        if is_elsewhere and attempt.with_address is not None:
            assert attempt.redirect is not None
            # The transmissions so far went to the old address, and must not count.
            # mark: redirect-restarted-at-new-address
            attempt.redirect.begin_again()
            self.takeovers.redirect_now(spis, now_ns=now_ns)
