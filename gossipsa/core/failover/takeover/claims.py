"""Claims: before a replica takes a client over, it asks the record's other replicas for consent (rule R4).

A replica that grants a claim yields to the claimant, and uses a higher epoch if it claims the client later.
Claims only make it rare that two gateways redirect one client. The uniqueness of sequence numbers does not
depend on them, so a replica that does not answer is skipped after a short wait.

The exception is a dead gateway with many clients, which nearby replicas share (priority.py). Such a replica
can be seconds behind with its answers. Without them, both replicas would redirect the same clients and slow
each other down. So a busy replica is awaited for as long as claims or answers keep arriving from it.

Replicas that take turns in redirecting a silent client also wait longer for each other. One of them is
probably redirecting when the client wakes up. It would use message IDs that the other's IKE daemon needs, and
that daemon deletes the IKE_SA if it gets the response to such a request.
"""

from collections.abc import Sequence

from gossipsa.core.failover.keys.numbers import TakeoverNumbers
from gossipsa.core.failover.state.attempt import Claiming, TakeoverAttempt
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import PAST_CLAIM, Event, State
from gossipsa.core.failover.takeover.dead_gateways import DeadGateways
from gossipsa.core.failover.takeover.priority import SHARED_MIN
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
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.identifiers import Epoch, GatewayInstance, GatewayName

_ANSWER_MAX_NS = 500_000_000
"""Cap on a replica's recorded answer time. A slower replica is unreachable, or will soon be declared dead."""
_WORK_MAX_NS = 20_000_000
"""The same cap per claimed client, used if it is higher: the replica has as many takeovers of its own."""
_BUSY_NS = 10_000_000_000
"""A replica with many takeovers counts as busy for this long after its last claim or answer."""
_TURN_NS = 10_000_000_000
"""The longest wait for a live replica whose turn it may be. Android gives up a request after 15 s."""


class Claims(FailoverComponent):
    """Sends this gateway's claims, and answers the claims of other replicas."""

    def __init__(
        self, shared: FailoverDependencies, *, numbers: TakeoverNumbers, dead_gateways: DeadGateways
    ) -> None:
        super().__init__(shared)
        self._numbers = numbers
        self._dead_gateways = dead_gateways
        self._answer_ns: dict[GatewayName, int] = {}
        """Each replica's last answer time. It lengthens the next wait, so a slow replica is not skipped."""
        self._busy_until_ns: dict[GatewayName, int] = {}
        """Until when each replica with many takeovers counts as busy."""
        self._contexts.when_entered(State.CLAIMING, self._claim)
        self._contexts.when_waited(State.CLAIMING, self._claim_timed_out)

    # This gateway's claims

    def _claim(self, context: ClientContext, now_ns: int) -> None:
        """Enter `claiming`: choose an epoch and sequence numbers, and send the claim."""
        attempt, record = context.attempt, self._store.get(context.client)
        assert record is not None
        if self._store.is_unfit(context.client):
            self._contexts.fire(context, Event.UNFIT, now_ns=now_ns)
            return
        address = record.state.ike_sa.local.address
        local_address = address if self._advertised_addresses.is_address_here(address) else None
        self._numbers.choose(attempt, record)
        attempt.phase, attempt.with_address = Claiming(self._gateways_to_ask(attempt, record)), local_address
        if not attempt.claiming.asked:
            self._contexts.fire(context, Event.CLAIM_WON, now_ns=now_ns)
            return
        ceilings = (CeilingClaim(outbound_spi=spi, ceiling=each.last) for spi, each in attempt.ranges.items())
        claim = ClientClaim(client=context.client, epoch=attempt.epoch, ceilings=tuple(ceilings))
        longest_ns = 0
        for name in attempt.claiming.asked:
            self._notices.claim(name, claim, owner=attempt.owner)
            # A round trip that was measured across a stall can be seconds long.
            round_trip_ns = min(self._peers.round_trip_ns(name), _ANSWER_MAX_NS)
            longest_ns = max(longest_ns, round_trip_ns, self._answer_ns.get(name, 0))
        attempt.claimed_ns = now_ns
        self._contexts.wait(context, until_ns=now_ns + 2 * longest_ns + self._settings.claim_wait_ns)

    def _gateways_to_ask(self, attempt: TakeoverAttempt, record: ClientRecord) -> dict[GatewayName, None]:
        """Return the other live replicas, or all live gateways if any of them may have a newer record."""
        if attempt.may_be_overtaken:
            names = self._peers.live()
        else:
            names = tuple(
                replica.gateway for replica in record.replicas if self._peers.is_live(replica.gateway)
            )
        return {name: None for name in names if name != self._me.gateway}

    def hear_answers(self, sender: GatewayInstance, message: AnswerClaims, *, now_ns: int) -> None:
        """Handle answers to claims. A claim is won when all have granted it; one objection ends it."""
        self._note_busy(sender.gateway, now_ns)
        for answer in message.answers:
            context = self._contexts.detach(answer.client)
            if context is None or context.attempt.epoch != answer.claimed:
                continue
            self._note_answer_time(context.attempt, sender.gateway, now_ns)
            if context.state is not State.CLAIMING:
                continue
            if answer.verdict is ClaimVerdict.GRANTED:
                self._stop_waiting_for(context, sender.gateway, now_ns)
            elif answer.verdict is ClaimVerdict.OWNER_ALIVE:
                self._contexts.fire(context, Event.CLAIM_DEFERRED, now_ns=now_ns)
            else:
                self._yield_to(context, sender.gateway, answer.known, now_ns)

    def replica_lost(self, name: GatewayName, *, now_ns: int) -> None:
        """Stop waiting for answers from a gateway that has failed or left."""
        for context in self._contexts.takeovers():
            self._stop_waiting_for(context, name, now_ns)

    def _stop_waiting_for(self, context: ClientContext, name: GatewayName, now_ns: int) -> None:
        if context.state is State.CLAIMING and context.attempt.stop_waiting_for(name):
            self._contexts.fire(context, Event.CLAIM_WON, now_ns=now_ns)

    def _claim_timed_out(self, context: ClientContext, now_ns: int) -> None:
        """Timeout of `claiming`: skip the replicas that have not answered, unless one is busy (rule R3)."""
        attempt = context.attempt
        is_busy = any(now_ns < self._busy_until_ns.get(name, 0) for name in attempt.claiming.asked)
        if is_busy or (attempt.takes_turns and now_ns < attempt.claimed_ns + _TURN_NS):
            # Wait in short steps, so that the wait for the silent replicas ends once the busy one answers.
            self._contexts.wait(context, until_ns=now_ns + self._settings.claim_wait_ns)
            return
        for name in attempt.claiming.asked:
            self._note_answer_time(attempt, name, now_ns)
        self._outbox.report("claim-unanswered", client=context.client, count=len(attempt.claiming.asked))
        self._contexts.fire(context, Event.CLAIM_WON, now_ns=now_ns)

    def _note_busy(self, name: GatewayName, now_ns: int, *, has_many: bool = False) -> None:
        if has_many or now_ns < self._busy_until_ns.get(name, 0):
            self._busy_until_ns[name] = now_ns + _BUSY_NS

    def _note_answer_time(self, attempt: TakeoverAttempt, name: GatewayName, now_ns: int) -> None:
        """Record how long a replica took to answer, or has been silent so far."""
        longest_ns = max(_ANSWER_MAX_NS, self._contexts.claimed * _WORK_MAX_NS)
        self._answer_ns[name] = min(now_ns - attempt.claimed_ns, longest_ns)

    def _yield_to(self, context: ClientContext, rival: GatewayName, epoch: Epoch, now_ns: int) -> None:
        context.attempt.yield_to(rival, epoch)
        self._contexts.fire(context, Event.OUTBID, now_ns=now_ns)

    # Other replicas' claims

    def hear_claim(
        self, sender: GatewayInstance, message: Claim, *, outbid_by: Sequence[Epoch | None], now_ns: int
    ) -> None:
        """Answer each of another replica's claims with a verdict. `outbid_by` has one entry for each."""
        self._note_busy(sender.gateway, now_ns, has_many=self._store.count_of(message.owner) > SHARED_MIN)
        if not message.claims:
            # It follows a group claim. An answer would ask for single claims instead.
            return
        answers = []
        for claim, ours in zip(message.claims, outbid_by, strict=True):
            verdict, known = self.judge(sender, claim, message.owner, now_ns, outbid_by=ours)
            answers.append(
                ClaimAnswer(client=claim.client, claimed=claim.epoch, verdict=verdict, known=known)
            )
        self._outbox.send(sender.gateway, AnswerClaims(answers=tuple(answers)))
        self._repeat_releases(sender, message)

    def hear_end(self, sender: GatewayInstance, message: EndClaims, *, now_ns: int) -> None:
        """Handle the end of another replica's claims: its takeovers failed, so this gateway may try."""
        for version in message.versions:
            context = self._contexts.detach(version.client)
            self._numbers.claim_ended(version.client, version.epoch)
            if context is not None and context.attempt.yielded_to == sender.gateway:
                self._take_turn_again(context, now_ns)

    def rival_lost(self, name: GatewayName, *, now_ns: int) -> None:
        """Resume the takeovers that were yielded to a gateway that has failed, left or restarted."""
        self._busy_until_ns.pop(name, None)
        for context in self._contexts.takeovers():
            if context.attempt.yielded_to == name:
                context.attempt.has_lost_rival = True
                self._take_turn_again(context, now_ns)

    def _take_turn_again(self, context: ClientContext, now_ns: int) -> None:
        """Resume a yielded takeover, unless its installation has failed here or the client was busy.

        Otherwise the replicas would endlessly pass around a client that none of them can take over.
        """
        if not context.attempt.failure and not context.attempt.is_client_busy:
            self._contexts.fire(context, Event.RIVAL_ENDED, now_ns=now_ns)

    def _repeat_releases(self, sender: GatewayInstance, message: Claim) -> None:
        """Repeat that this gateway has released the claimed clients, to every gateway that the claimant asks.

        The claimant knows of the release. A replica that missed it would refuse the claim, because the owner
        is alive. This gateway no longer knows which gateways have copies.
        """
        released = tuple(
            RecordVersion(client=claim.client, epoch=claim.epoch, sequence=0)
            for claim in message.claims
            if self._replicator.is_released(claim.client)
        )
        # mark: refusing-replica-told-of-release
        for name in self._peers.live() if released else ():
            if name not in (sender.gateway, self._me.gateway):
                self._outbox.send(name, ReleaseRecords(versions=released))

    def judge(
        self,
        sender: GatewayInstance,
        claim: ClientClaim,
        owner: GatewayName,
        now_ns: int,
        *,
        outbid_by: Epoch | None,
    ) -> tuple[ClaimVerdict, Epoch]:
        """Return the verdict on one claim and the highest known epoch. If it is granted, yield to the
        claimant.

        Args:
            owner: the gateway that the claimant believes to be the client's dead owner.
            outbid_by: the epoch of this gateway's group claim for the client, if that prevails.
        """
        owned = self._replicator.get(claim.client)
        if owned is not None:
            return ClaimVerdict.OWNER_ALIVE, owned.record.epoch
        # The copy stays encoded: a replica may have to answer thousands of claims a second.
        record = self._store.peek(claim.client)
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
        if outbid_by is not None:
            return ClaimVerdict.OUTBID, outbid_by
        context = self._contexts.detach(claim.client)
        if record.owner != sender.gateway and not (context is not None and context.attempt.released):
            if self._peers.is_alive(record.owner):
                # A restarted owner may have released the client to the claimant only, unaware of this copy.
                self._notices.remind_restarted_owner(record.unpack())
                return ClaimVerdict.OWNER_ALIVE, record.epoch
            if record.owner != owner and self._dead_gateways.is_vetoed(record.owner):
                # The claimant does not know this owner, and so has not probed its IKE daemon.
                return ClaimVerdict.OWNER_ALIVE, record.epoch
        if context is not None:
            attempt = context.attempt
            if context.state in PAST_CLAIM or (
                context.state is State.CLAIMING and attempt.epoch > claim.epoch
            ):
                return ClaimVerdict.OUTBID, attempt.epoch
            if attempt.promised > claim.epoch and attempt.yielded_to not in (None, sender.gateway):
                return ClaimVerdict.OUTBID, attempt.promised
        self.grant(sender.gateway, claim, record, now_ns)
        return ClaimVerdict.GRANTED, claim.epoch

    def grant(self, to: GatewayName, claim: ClientClaim, record: PackedRecord, now_ns: int) -> ClientContext:
        """Record a claim's ceilings, and yield to its sender."""
        context = self._contexts.detach(claim.client)
        if context is None:
            context = self._contexts.begin_takeover(claim.client, TakeoverAttempt.of(record), now_ns=now_ns)
        self._numbers.claim_granted(claim, record)
        self._store.raise_ceilings(claim.client, {each.outbound_spi: each.ceiling for each in claim.ceilings})
        self._yield_to(context, to, claim.epoch, now_ns)
        return context
