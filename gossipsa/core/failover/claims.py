"""Claims: before a replica takes a client over it asks the other holders of the record (rule R4).

What is granted is a promise: who grants yields, and claims under a higher epoch if at all. Claims only make
it rare that two gateways call one client; no number depends on them. So a holder that does not answer is
not awaited for long.

But of very many clients each near replica takes a share, and may be seconds behind with what it is asked.
Without its answers both would call the same clients, and be slower for it. So it is awaited as long as it is
heard at work.
"""

from __future__ import annotations

from gossipsa.core.failover.client_context import Attempt, ClientContext
from gossipsa.core.failover.dead_gateways import DeadGateways
from gossipsa.core.failover.numbers import TakerNumbers
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.priority import SHARED_MIN
from gossipsa.core.failover.states import PAST_CLAIM, Event, State
from gossipsa.core.model.failover_messages import (
    AnswerClaims,
    CeilingClaim,
    Claim,
    ClaimAnswer,
    ClaimVerdict,
    ClientClaim,
    EndClaims,
)
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordVersion, ReleaseRecords
from gossipsa.identifiers import Epoch, GatewayInstance, GatewayName

_ANSWER_MAX_NS = 500_000_000
"""Whoever takes longer is not reached by us, or is found dead soon."""
_WORK_MAX_NS = 20_000_000
"""The same a client, if many are claimed: the holder takes over as many itself."""
_AT_WORK_NS = 10_000_000_000
"""A taker of very many clients that neither claims nor answers for so long is at work no more."""


class Claims(FailoverComponent):
    """Ours, and those of others."""

    def __init__(
        self, shared: FailoverDependencies, *, numbers: TakerNumbers, dead_gateways: DeadGateways
    ) -> None:
        super().__init__(shared)
        self._numbers = numbers
        self._dead_gateways = dead_gateways
        self._answer_ns: dict[GatewayName, int] = {}
        """How long each holder took to answer last: who has much to do is slow, and not gone."""
        self._at_work_until_ns: dict[GatewayName, int] = {}
        """Of takers of very many clients."""
        self._contexts.attach(self, "claims")

    # Ours

    def _claim(self, case: ClientContext, now_ns: int) -> None:
        attempt, record = case.attempt, self._store.get(case.client)
        assert record is not None
        if self._store.is_unfit(case.client):
            self._contexts.fire(case, Event.UNFIT, now_ns=now_ns)
            return
        address = record.state.ike_sa.local.address
        local_address = address if self._advertised_addresses.is_address_here(address) else None
        self._numbers.choose(attempt, record)
        attempt.claim(self._whom_to_ask(attempt, record), with_address=local_address)
        if not attempt.asked:
            self._contexts.fire(case, Event.CLAIM_WON, now_ns=now_ns)
            return
        ceilings = (CeilingClaim(outbound_spi=spi, ceiling=each.last) for spi, each in attempt.ranges.items())
        claim = ClientClaim(client=case.client, epoch=attempt.epoch, ceilings=tuple(ceilings))
        longest_ns = 0
        for name in attempt.asked:
            self._notices.claim(name, claim, owner=attempt.owner)
            longest_ns = max(longest_ns, self._peers.round_trip_ns(name), self._answer_ns.get(name, 0))
        attempt.claim_sent(now_ns)
        self._contexts.wait(case, until_ns=now_ns + 2 * longest_ns + self._settings.claim_wait_ns)

    def _whom_to_ask(self, attempt: Attempt, record: ClientRecord) -> dict[GatewayName, None]:
        """The other holders that are live; all gateways that are, once the record may have been overtaken."""
        if attempt.may_be_overtaken:
            names = self._peers.live()
        else:
            names = tuple(holder.gateway for holder in record.replicas if self._peers.is_live(holder.gateway))
        return {name: None for name in names if name != self._me.gateway}

    def hear_answers(self, sender: GatewayInstance, message: AnswerClaims, *, now_ns: int) -> None:
        self._hear_at_work(sender.gateway, now_ns)
        for answer in message.answers:
            case = self._contexts.being_taken(answer.client)
            if case is None or case.attempt.epoch != answer.claimed:
                continue
            self._note_answer_time(case.attempt, sender.gateway, now_ns)
            if case.state is not State.CLAIMING:
                continue
            if answer.verdict is ClaimVerdict.GRANTED:
                self._stop_waiting_for(case, sender.gateway, now_ns)
            elif answer.verdict is ClaimVerdict.OWNER_ALIVE:
                self._contexts.fire(case, Event.CLAIM_DEFERRED, now_ns=now_ns)
            else:
                self._yield_to(case, sender.gateway, answer.known, now_ns)

    def holder_lost(self, name: GatewayName, *, now_ns: int) -> None:
        """It answers no more."""
        for case in self._contexts.takeovers():
            self._stop_waiting_for(case, name, now_ns)

    def _stop_waiting_for(self, case: ClientContext, name: GatewayName, now_ns: int) -> None:
        if case.state is State.CLAIMING and case.attempt.stop_waiting_for(name):
            self._contexts.fire(case, Event.CLAIM_WON, now_ns=now_ns)

    def _go_on_unanswered(self, case: ClientContext, now_ns: int) -> None:
        """Holders that do not answer are dropped, not awaited (rule R3)."""
        if any(now_ns < self._at_work_until_ns.get(name, 0) for name in case.attempt.asked):
            # A little at a time: once it has answered, others that keep silent are not awaited for its sake.
            self._contexts.wait(case, until_ns=now_ns + self._settings.claim_wait_ns)
            return
        for name in case.attempt.asked:
            self._note_answer_time(case.attempt, name, now_ns)
        self._outbox.report("claim-unanswered", client=case.client, count=len(case.attempt.asked))
        self._contexts.fire(case, Event.CLAIM_WON, now_ns=now_ns)

    def _hear_at_work(self, name: GatewayName, now_ns: int, *, has_many: bool = False) -> None:
        if has_many or now_ns < self._at_work_until_ns.get(name, 0):
            self._at_work_until_ns[name] = now_ns + _AT_WORK_NS

    def _note_answer_time(self, attempt: Attempt, name: GatewayName, now_ns: int) -> None:
        """A holder took so long to answer, or has not answered yet."""
        longest_ns = max(_ANSWER_MAX_NS, self._contexts.claimed * _WORK_MAX_NS)
        self._answer_ns[name] = min(now_ns - attempt.claimed_ns, longest_ns)

    def _yield_to(self, case: ClientContext, rival: GatewayName, epoch: Epoch, now_ns: int) -> None:
        case.attempt.yield_to(rival, epoch)
        self._contexts.fire(case, Event.OUTBID, now_ns=now_ns)

    # Those of others

    def hear_claim(self, sender: GatewayInstance, message: Claim, *, now_ns: int) -> None:
        """Another taker is told which of these clients it may have."""
        self._hear_at_work(sender.gateway, now_ns, has_many=self._store.count_of(message.owner) > SHARED_MIN)
        answers = []
        for claim in message.claims:
            verdict, known = self._judge(sender, claim, message.owner, now_ns)
            answers.append(
                ClaimAnswer(client=claim.client, claimed=claim.epoch, verdict=verdict, known=known)
            )
        self._outbox.send(sender.gateway, AnswerClaims(answers=tuple(answers)))
        self._tell_of_releases(sender, message)

    def hear_end(self, sender: GatewayInstance, message: EndClaims, *, now_ns: int) -> None:
        """These clients did not answer it."""
        for version in message.versions:
            self._numbers.claim_ended(version.client, version.epoch)
            case = self._contexts.being_taken(version.client)
            if case is not None and case.attempt.rival == sender.gateway:
                self._take_turn_again(case, now_ns)

    def rival_lost(self, name: GatewayName, *, now_ns: int) -> None:
        """Whatever a gateway was taking over, it takes over no more."""
        self._at_work_until_ns.pop(name, None)
        for case in self._contexts.takeovers():
            if case.attempt.rival == name:
                case.attempt.rival_lost()
                self._take_turn_again(case, now_ns)

    def _take_turn_again(self, case: ClientContext, now_ns: int) -> None:
        """What IKE daemon or kernel refuse each replica tries once, and then it is held."""
        if not case.attempt.failure:
            self._contexts.fire(case, Event.RIVAL_ENDED, now_ns=now_ns)

    def _tell_of_releases(self, sender: GatewayInstance, message: Claim) -> None:
        """Whoever claims a client that we have released has heard of that. Another replica may not have, and
        refuse it for our sake."""
        released = tuple(
            RecordVersion(client=claim.client, epoch=claim.epoch, sequence=0)
            for claim in message.claims
            if self._replicator.is_released(claim.client)
        )
        # mark: refusing-replica-told-of-release
        for holder in self._replicator.holders() if released else ():
            if holder != sender:
                self._outbox.send(holder.gateway, ReleaseRecords(versions=released))

    def _judge(
        self, sender: GatewayInstance, claim: ClientClaim, owner: GatewayName, now_ns: int
    ) -> tuple[ClaimVerdict, Epoch]:
        """The verdict, and the highest epoch that we know.

        Args:
            owner: whom the claimer takes for the client's owner, and for dead.
        """
        owned = self._replicator.get(claim.client)
        if owned is not None:
            return ClaimVerdict.OWNER_ALIVE, owned.record.epoch
        record = self._store.get(claim.client)
        if claim.epoch.boot != sender.boot:
            self._outbox.report(
                "claim-refused",
                gateway=sender.gateway,
                detail="the claim's epoch belongs to another instance",
            )
            return ClaimVerdict.OUTBID, claim.epoch
        if record is None:
            return ClaimVerdict.GRANTED, claim.epoch
        if record.epoch >= claim.epoch:
            return ClaimVerdict.OUTBID, record.epoch
        case = self._contexts.being_taken(claim.client)
        if record.owner != sender.gateway and not (case is not None and case.attempt.released):
            if self._peers.is_alive(record.owner):
                # It may have told the claimer that it has nothing of the client, and not know that we wait.
                self._notices.remind_restarted_owner(record)
                return ClaimVerdict.OWNER_ALIVE, record.epoch
            # mark: takeover-vetoed-by-probe
            if record.owner != owner and self._dead_gateways.is_vetoed(record.owner):
                # The claimer knows nothing of this owner, and has not asked its IKE daemon.
                return ClaimVerdict.OWNER_ALIVE, record.epoch
        if case is None:
            case = self._contexts.begin_takeover(claim.client, Attempt.of(record), now_ns=now_ns)
        elif case.state in PAST_CLAIM or (case.state is State.CLAIMING and case.attempt.epoch > claim.epoch):
            return ClaimVerdict.OUTBID, case.attempt.epoch
        elif case.attempt.promised > claim.epoch and case.attempt.rival not in (None, sender.gateway):
            return ClaimVerdict.OUTBID, case.attempt.promised
        self._numbers.claim_granted(claim, record)
        self._store.raise_ceilings(claim.client, {each.outbound_spi: each.ceiling for each in claim.ceilings})
        self._yield_to(case, sender.gateway, claim.epoch, now_ns)
        return ClaimVerdict.GRANTED, claim.epoch
