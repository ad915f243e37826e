"""Whatever matters to the takeovers of this gateway, as it happens: each becomes an event of `states.py`.

What follows from an event is in takeovers.py.

`ClaimsOfOthers`: other takers claim clients whose records we keep, and are told whether they may have them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator

from gossipsa.core.effects import CloseWindow
from gossipsa.core.timers import earliest
from gossipsa.doors.open_doors import OpenDoors
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayName, Holder, IpAddress
from gossipsa.ikev2.header import Header
from gossipsa.ipsec.security_association import IkeSpis, SaCounters
from gossipsa.replication.messages import CounterUpdate, RecordVersion, ReleaseRecords
from gossipsa.replication.record import ClientRecord
from gossipsa.takeover.dead_gateways import DeadGateways
from gossipsa.takeover.ike_window import UsedMessageIds, is_recent_request
from gossipsa.takeover.installing import Succession
from gossipsa.takeover.messages import (
    AnswerClaims,
    Claim,
    ClaimAnswer,
    ClientClaim,
    CloseWindows,
    EndClaims,
    Offer,
    OfferClients,
    OfferOutcome,
    Verdict,
)
from gossipsa.takeover.news import GatheredMessages
from gossipsa.takeover.part import Part, Shared
from gossipsa.takeover.states import COMMITTED, INSTALLED, PAST_CLAIM, Attempt, Event, State
from gossipsa.takeover.takeovers import Takeovers
from gossipsa.takeover.turns import Turns
from gossipsa.takeover.unheard_calls import CalledOwners


class Coordinator(Part):
    """All takeovers of this gateway, and its part in those of others.

    Attributes:
        takeovers: what follows from an event.
    """

    def __init__(
        self,
        shared: Shared,
        *,
        called_owners: CalledOwners,
        open_doors: OpenDoors,
        used_message_ids: UsedMessageIds,
        awaits_clients_of: Callable[[GatewayName], bool] = lambda _: False,
    ) -> None:
        super().__init__(shared)
        self._used_message_ids = used_message_ids
        self._is_leaving = False
        self._messages = GatheredMessages(shared.outbox)
        self._succession = Succession(shared)
        turns = Turns(shared)
        self._dead_gateways = DeadGateways(shared, turns=turns, awaits_clients_of=awaits_clients_of)
        self.takeovers = Takeovers(
            shared,
            turns=turns,
            succession=self._succession,
            messages=self._messages,
            called_owners=called_owners,
            open_doors=open_doors,
        )
        self._claims_of_others = ClaimsOfOthers(
            shared, takeovers=self.takeovers, dead_gateways=self._dead_gateways
        )

    # What the composition asks

    def state_of(self, client: ClientId) -> State | None:
        attempt = self.takeovers.get(client)
        if attempt is None:
            return State.WAITING if client in self._dead_gateways else None
        return attempt.state

    def states(self) -> Iterator[tuple[ClientId, State]]:
        """All clients with which something is being done."""
        for attempt in self.takeovers:
            yield attempt.client, attempt.state
        for client in self._dead_gateways:
            if client not in self.takeovers:
                yield client, State.WAITING

    def count_states(self) -> Counter[State]:
        """Of clients that have a copy here. Those that wait may be very many, and are not looked at."""
        begun = [attempt for attempt in self.takeovers if attempt.client in self._store]
        counts = Counter(attempt.state for attempt in begun)
        counts[State.WAITING] += self._dead_gateways.count_unbegun(Counter(each.owner for each in begun))
        return counts

    def has_installed(self, client: ClientId) -> bool:
        """True if what IKE daemon and kernel have of a client, or may have, is there for a takeover."""
        return self.state_of(client) in INSTALLED

    def is_busy(self, *, now_ns: int) -> bool:
        """True while clients are being moved."""
        return self.takeovers.is_moving or self._dead_gateways.has_backlog(now_ns=now_ns)

    def take_moved(self) -> list[ClientId]:
        """The clients that became ours since the last call."""
        return self._succession.take_moved()

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return earliest(
            self._dead_gateways.next_deadline_ns(has_room=self.takeovers.room > 0, now_ns=now_ns),
            self.takeovers.next_deadline_ns(now_ns=now_ns),
        )

    # Membership

    def leave(self, *, now_ns: int) -> None:
        """Ends all takeovers but those whose clients have answered, and begins none any more: whoever hears
        that we left goes on in our place."""
        self._is_leaving = True
        self._dead_gateways.forget_all()
        for attempt in tuple(self.takeovers):
            if attempt.state not in COMMITTED:
                self.superseded(attempt.client, None, now_ns=now_ns)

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
        self._dead_gateways.forget(name)
        for attempt in tuple(self.takeovers):
            if attempt.owner == name and not attempt.released and not attempt.consented:
                self.takeovers.owner_alive(attempt, now_ns=now_ns)

    def gateway_left(self, name: GatewayName, *, now_ns: int) -> None:
        """It said goodbye: its clients are not to be taken over, though it may have been suspected."""
        self._gateway_lost(name, now_ns)
        self._dead_gateways.forget(name)

    def gateway_restarted(self, name: GatewayName, *, now_ns: int) -> None:
        """A new boot: whatever it was taking over, it forgot. Whether the old one was suspected no longer
        matters."""
        self._dead_gateways.forget(name)
        self._rival_ended(name, now_ns)

    def ike_answered(self, name: GatewayName, address: IpAddress, *, now_ns: int) -> None:
        if self._dead_gateways.ike_answered(name, address, now_ns=now_ns):
            self.tick(now_ns=now_ns)

    def _gateway_lost(self, name: GatewayName, now_ns: int) -> None:
        """It neither takes clients over nor answers any more."""
        self._rival_ended(name, now_ns)
        for attempt in tuple(self.takeovers):
            self._stop_waiting_for(attempt, name, now_ns)

    def _rival_ended(self, name: GatewayName, now_ns: int) -> None:
        """Whatever a gateway was taking over, it takes over no more."""
        for attempt in [each for each in self.takeovers if each.rival == name]:
            attempt.has_lost_rival = True
            self.takeovers.rival_ended(attempt, now_ns=now_ns)

    def address_came(self, address: IpAddress, *, now_ns: int) -> None:
        """Clients that speak to it hear nobody else: whoever was before us lets go of them."""
        self._dead_gateways.address_came()
        for attempt in tuple(self.takeovers):
            if attempt.state not in (State.WAITING, State.YIELDED, State.HELD):
                continue
            record = self._store.get(attempt.client)
            if record is not None and record.state.ike_sa.local.address == address:
                event = Event.TURN_CAME if attempt.state is State.WAITING else Event.RETRY_DUE
                self.takeovers.fire(attempt, event, now_ns=now_ns)

    def address_left(self, address: IpAddress, *, now_ns: int) -> None:
        """Nobody hears us from there, or ever did: the next taker need not wait for us."""
        for attempt in tuple(self.takeovers):
            redirect = attempt.redirect
            if attempt.state is State.REDIRECTING and redirect and redirect.local.address == address:
                self.takeovers.fire(attempt, Event.UNANSWERED, now_ns=now_ns)

    # Time

    def tick(self, *, now_ns: int) -> None:
        """Whatever is due. Never fails for being called early."""
        for client in self._dead_gateways.tick(room=self.takeovers.room, now_ns=now_ns):
            record = self._store.get(client) if client not in self.takeovers else None
            if record is not None:
                self.takeovers.begin_in_turn(record, now_ns=now_ns)
        self.takeovers.tick(now_ns=now_ns)

    def finish(self, *, now_ns: int) -> None:
        """Ends a run of the core: hands out slots, and sends what was gathered."""
        self.takeovers.fill_slots(now_ns=now_ns)
        self._messages.send()

    # Messages of other gateways

    def hear_claim(self, sender: Holder, message: Claim, *, now_ns: int) -> None:
        answers = tuple(
            self._claims_of_others.answer(sender, claim, owner=message.owner, now_ns=now_ns)
            for claim in message.claims
        )
        self._outbox.send(sender.gateway, AnswerClaims(answers=answers))
        self._claims_of_others.tell_of_releases(sender, message)

    def hear_answers(self, sender: Holder, message: AnswerClaims, *, now_ns: int) -> None:
        for answer in message.answers:
            attempt = self.takeovers.get(answer.client)
            if attempt is None or attempt.epoch != answer.claimed:
                continue
            self.takeovers.claim_answered(attempt, sender.gateway, now_ns=now_ns)
            if attempt.state is not State.CLAIMING:
                continue
            if answer.verdict is Verdict.GRANTED:
                self._stop_waiting_for(attempt, sender.gateway, now_ns)
            elif answer.verdict is Verdict.OWNER_ALIVE:
                self.takeovers.fire(attempt, Event.CLAIM_DEFERRED, now_ns=now_ns)
            else:
                attempt.promised = max(attempt.promised, answer.known)
                attempt.rival = sender.gateway
                self.takeovers.fire(attempt, Event.OUTBID, now_ns=now_ns)

    def _stop_waiting_for(self, attempt: Attempt, name: GatewayName, now_ns: int) -> None:
        """A holder has answered the claim, or never will."""
        if attempt.state is State.CLAIMING and name in attempt.asked:
            del attempt.asked[name]
            if not attempt.asked:
                self.takeovers.fire(attempt, Event.CLAIM_WON, now_ns=now_ns)

    def hear_end(self, sender: Holder, message: EndClaims, *, now_ns: int) -> None:
        for version in message.versions:
            self.takeovers.numbers.claim_ended(version.client, version.epoch)
            attempt = self.takeovers.get(version.client)
            if attempt is not None and attempt.rival == sender.gateway:
                self.takeovers.rival_ended(attempt, now_ns=now_ns)

    def hear_release(self, sender: Holder, versions: tuple[RecordVersion, ...], *, now_ns: int) -> None:
        """A gateway that started anew holds nothing of these clients: no verdict of death is needed."""
        if self._is_leaving:
            return
        for version in versions:
            record = self._store.get(version.client)
            if record is None or record.owner != sender.gateway or record.epoch > version.epoch:
                continue
            attempt = self.takeovers.get(version.client)
            if attempt is None:
                attempt = self.takeovers.begin(record, now_ns=now_ns)
            self.takeovers.released(attempt, now_ns=now_ns)

    def resume(self, record: ClientRecord, *, now_ns: int) -> bool:
        """A client brought its record, which is a copy here by now; False if we take nobody over."""
        if not self._is_leaving:
            self._begin_with_brought(record, now_ns)
        return not self._is_leaving

    def _begin_with_brought(self, record: ClientRecord, now_ns: int) -> None:
        owner = record.owner
        if self._peers.is_alive(owner):
            # A boot that does not know the client finds out, and releases it.
            self.takeovers.remind_restarted_owner(record)
        elif self._dead_gateways.is_begun(owner):
            self.takeovers.begin(record, now_ns=now_ns)
        elif self._peers.is_live(owner):
            self.gateway_suspected(owner, now_ns=now_ns)
        else:
            self._dead_gateways.failed(owner)
            self.tick(now_ns=now_ns)

    def hear_offers(self, sender: Holder, message: OfferClients, *, willing: bool, now_ns: int) -> None:
        """A living owner wants clients moved to us, if we are willing."""
        for offer in message.offers:
            accepted = willing and not self._is_leaving and self._accept(sender, offer, now_ns)
            outcome = OfferOutcome.ACCEPTED if accepted else OfferOutcome.REFUSED
            self._messages.answer_offer(sender.gateway, offer.client, offer.epoch, outcome)

    def _accept(self, sender: Holder, offer: Offer, now_ns: int) -> bool:
        """Begins, or goes on with, a planned move; False if we lack what it needs."""
        attempt = self.takeovers.get(offer.client)
        if attempt is not None:
            return attempt.consented and attempt.base == offer.epoch
        record = self._store.get(offer.client)
        if (
            record is None
            or (record.owner, record.epoch) != (sender.gateway, offer.epoch)
            or record.epoch.boot != sender.boot
            or record.sequence < offer.sequence
        ):
            return False
        return self.takeovers.begin_with_consent(record, now_ns=now_ns)

    def superseded(
        self, client: ClientId, epoch: Epoch | None, *, by: GatewayName | None = None, now_ns: int
    ) -> None:
        """Somebody owns the client under `epoch`, or (None) it is gone: a takeover under way ends.

        Args:
            by: the gateway that owns it.
        """
        attempt = self.takeovers.get(client)
        if attempt is None or (epoch is not None and epoch <= attempt.base):
            return
        attempt.over = True
        if by is not None:
            self.takeovers.leave_to(attempt, by)
        self.takeovers.fire(attempt, Event.SUPERSEDED, now_ns=now_ns)

    def drop_copy(
        self, client: ClientId, epoch: Epoch, *, by: GatewayName | None = None, now_ns: int
    ) -> None:
        """A copy of that epoch, or of an earlier one, is of no use any more: no takeover goes on without one.

        Args:
            by: the gateway that owns the client.
        """
        self.superseded(client, None, by=by, now_ns=now_ns)
        self._store.drop(client, epoch)

    def call_quietly(self, client: ClientId, *, now_ns: int) -> None:
        """Another connection of the same peer is served here from now on: see connections.py."""
        attempt = self.takeovers.get(client)
        if attempt is not None:
            self.takeovers.call_quietly(attempt, now_ns=now_ns)

    def leave_to(
        self, record: ClientRecord, owner: GatewayName, connection: RecordVersion | None = None
    ) -> None:
        """A client that we owned is another gateway's, which calls it if it does not hear it.

        Args:
            connection: the other gateway's record, if that is under another id.
        """
        known = connection or record
        # On the IKE_SA of another connection we have sent it nothing.
        next_message_id = 0 if connection is not None else record.state.ike_sa.message_id_initiator
        untaken = record.first_untaken
        if connection is None and untaken is not None and untaken.spis == record.state.ike_sa.spis:
            next_message_id = untaken.message_id
        self._messages.answer_offer(
            owner, known.client, known.epoch, OfferOutcome.GAVE_UP, next_message_id=next_message_id
        )

    def leave_called_to(self, client: ClientId, owner: GatewayName, connection: RecordVersion) -> None:
        """A client may have obeyed our call: the owner of its IKE_SA, under another id, calls it back."""
        attempt = self.takeovers.get(client)
        if attempt is not None and attempt.told and attempt.redirect is not None:
            self._messages.answer_offer(
                owner,
                connection.client,
                connection.epoch,
                OfferOutcome.GAVE_UP,
                next_message_id=attempt.redirect.message_ids_left().start,
            )

    # Results of effects

    def _attempt_of(self, client: ClientId, epoch: Epoch) -> Attempt | None:
        """The takeover for which something was done, if it is under way still."""
        attempt = self.takeovers.get(client)
        return attempt if attempt is not None and attempt.epoch == epoch else None

    def _result(self, client: ClientId, epoch: Epoch, event: Event, now_ns: int) -> None:
        attempt = self._attempt_of(client, epoch)
        if attempt is not None:
            self.takeovers.fire(attempt, event, now_ns=now_ns)

    def installed(self, client: ClientId, epoch: Epoch, *, now_ns: int) -> None:
        attempt = self._attempt_of(client, epoch)
        if attempt is not None and attempt.state is State.ACTIVATING:
            attempt.is_installed_late = False
        self._result(client, epoch, Event.INSTALLED, now_ns)

    def activated(self, client: ClientId, epoch: Epoch, *, now_ns: int) -> None:
        self._result(client, epoch, Event.ACTIVATED, now_ns)

    def removed(
        self, client: ClientId, epoch: Epoch, counters: tuple[SaCounters, ...], *, now_ns: int
    ) -> None:
        """`counters`: the kernel's last numbers of the client's SAs."""
        # It may have obeyed us, unheard or not yet heard: then they count when it is installed again.
        self._store.received_here(client, counters)
        attempt = self.takeovers.get(client)
        if attempt is not None and attempt.state is State.ACTIVATING and attempt.installed and counters:
            # It is being installed anew, and may have sent something since it obeyed.
            self._outbox.do(CloseWindow(client=client, state=attempt.installed, counters=counters))
        elif (
            attempt is not None and attempt.with_address and counters and self._peers.is_alive(attempt.owner)
        ):
            # At its service address we got its packets without any answer of it, and its owner goes on.
            update = CounterUpdate(client=client, epoch=attempt.base, counters=counters)
            self._outbox.send(attempt.owner, CloseWindows(updates=(update,)))
        self._result(client, epoch, Event.REMOVED, now_ns)

    def is_missing(self, client: ClientId, epoch: Epoch) -> bool:
        """True if a client has answered, and is not installed yet, or not yet anew."""
        attempt = self._attempt_of(client, epoch)
        return attempt is not None and attempt.is_installed_late and attempt.state is State.ACTIVATING

    def failed(self, client: ClientId, epoch: Epoch, reason: str, *, now_ns: int) -> None:
        """Something that may have been for a takeover of ours could not be done."""
        attempt = self._attempt_of(client, epoch)
        if attempt is not None:
            self.takeovers.failed(attempt, reason, now_ns=now_ns)

    def ike_daemon_began_anew(self) -> None:
        """It has lost the clients that are yet to answer. The kernel has their SAs, and so they may."""
        for attempt in self.takeovers:
            if attempt.state is State.REDIRECTING:
                attempt.lost_by_ike_daemon = True

    def ike_received(self, header: Header, data: bytes, source: Endpoint, *, now_ns: int) -> None:
        """Perhaps a client's answer, or a word of a client that is held.

        Where an authentic message came from is where the client is (RFC 7296 section 2.23): it may have
        roamed, and a NAT may give it another port towards us than towards its former gateway.
        """
        for attempt in self.takeovers.with_ike_sa(IkeSpis(header.spi_i, header.spi_r)):
            self._hear_client(attempt, header, data, source, now_ns)

    def _hear_client(
        self, attempt: Attempt, header: Header, data: bytes, source: Endpoint, now_ns: int
    ) -> None:
        redirect = attempt.redirect
        if header.is_response:
            if attempt.state is not State.REDIRECTING or redirect is None:
                return
            if redirect.hear(data):
                redirect.remote = source
                self.takeovers.fire(attempt, Event.ANSWERED, now_ns=now_ns)
                self._used_message_ids.catch_up(attempt.client, redirect, now_ns=now_ns)
            elif redirect.refusal is not None:
                self.takeovers.fire(attempt, Event.REFUSED, now_ns=now_ns)
            return
        record = self._store.get(attempt.client)
        if record is not None and is_recent_request(header, data, record.state.ike_sa):
            attempt.remote = source
            is_elsewhere = redirect is not None and redirect.remote != source
            if redirect is not None:
                redirect.remote = source
            self.takeovers.fire(attempt, Event.CLIENT_SPOKE, now_ns=now_ns)
            if is_elsewhere and attempt.with_address is not None:
                self.takeovers.call_now(record.state.ike_sa.spis, now_ns=now_ns)


class ClaimsOfOthers(Part):
    """Judges them. What is granted is a promise: we yield, and claim under a higher epoch if at all."""

    def __init__(self, shared: Shared, *, takeovers: Takeovers, dead_gateways: DeadGateways) -> None:
        super().__init__(shared)
        self.takeovers = takeovers
        self._dead_gateways = dead_gateways

    def answer(self, sender: Holder, claim: ClientClaim, *, owner: GatewayName, now_ns: int) -> ClaimAnswer:
        """`owner`: whom the claimer takes for the client's owner, and for dead."""
        verdict, known = self._judge(sender, claim, owner, now_ns)
        return ClaimAnswer(client=claim.client, claimed=claim.epoch, verdict=verdict, known=known)

    def tell_of_releases(self, sender: Holder, message: Claim) -> None:
        """Whoever claims a client that we have released has heard of that. Another replica may not have, and
        refuse it for our sake."""
        released = tuple(
            RecordVersion(client=claim.client, epoch=claim.epoch, sequence=0)
            for claim in message.claims
            if self._replicator.is_released(claim.client)
        )
        for holder in self._replicator.holders() if released else ():
            if holder != sender:
                self._outbox.send(holder.gateway, ReleaseRecords(versions=released))

    def _judge(
        self, sender: Holder, claim: ClientClaim, owner: GatewayName, now_ns: int
    ) -> tuple[Verdict, Epoch]:
        """The verdict, and the highest epoch that we know."""
        owned = self._replicator.get(claim.client)
        if owned is not None:
            return Verdict.OWNER_ALIVE, owned.record.epoch
        record = self._store.get(claim.client)
        if claim.epoch.boot != sender.boot:
            self._outbox.report("claim-refused", gateway=sender.gateway, detail="epoch of another boot")
            return Verdict.OUTBID, claim.epoch
        if record is None:
            return Verdict.GRANTED, claim.epoch
        if record.epoch >= claim.epoch:
            return Verdict.OUTBID, record.epoch
        attempt = self.takeovers.get(claim.client)
        released = attempt is not None and attempt.released
        if not released and self._peers.is_alive(record.owner) and record.owner != sender.gateway:
            # It may have told the claimer that it has nothing of the client, and not know that we wait too.
            self.takeovers.remind_restarted_owner(record)
            return Verdict.OWNER_ALIVE, record.epoch
        if (
            not released
            and record.owner not in (owner, sender.gateway)
            and self._dead_gateways.is_vetoed(record.owner)
        ):
            # The claimer knows nothing of this owner, and has not asked its IKE daemon.
            return Verdict.OWNER_ALIVE, record.epoch
        if attempt is None:
            attempt = self.takeovers.add(record)
        elif attempt.state in PAST_CLAIM or (attempt.state is State.CLAIMING and attempt.epoch > claim.epoch):
            return Verdict.OUTBID, attempt.epoch
        elif attempt.promised > claim.epoch and attempt.rival not in (None, sender.gateway):
            return Verdict.OUTBID, attempt.promised
        attempt.promised = max(attempt.promised, claim.epoch)
        attempt.rival = sender.gateway
        self.takeovers.numbers.claim_granted(claim, record)
        self._store.raise_ceilings(
            claim.client, {entry.outbound_spi: entry.ceiling for entry in claim.ceilings}
        )
        self.takeovers.fire(attempt, Event.OUTBID, now_ns=now_ns)
        return Verdict.GRANTED, claim.epoch
