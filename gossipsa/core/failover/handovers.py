"""Planned moves: the owner lives, and consents that another gateway takes a client of its over.

Rule R9. The owner goes on serving until the client has answered the target, and the target sends no ESP
before that answer. The owner keeps to its own sequence numbers and the target to the lanes that it was
granted as a replica, so that both may hold the client's SAs at one time and no number is used twice,
whichever of them dies at whatever moment; nothing has to be taken back when a move fails. The client's answer
is the commit, as in every takeover. Told of it, the owner owns the client no more and burns its lanes, unless
it made the key and never used one of them. Its SAs carry what is still sent through it until the target says
that it serves, or for a moment if it says nothing. Then the owner blocks and deletes them without a DELETE,
and tells the target the numbers that its kernel had received by then: they close the target's replay windows.

The target calls the client with message IDs that our IKE daemon has left out before. A client that answers
without moving answers us, and charon gives an IKE_SA up if it hears an answer to its own next request. If the
target gives up, or falls silent, the client is called back: calls_back.py.

A client may rekey at its old gateway between the target's install and its own answer. If word of that
reaches the target before the answer, the target installs the client anew before it lets anything through
(core/failover/installing.py). What is not closed: word that comes after the answer, and a rekey of the
IKE_SA. Such a client is out of step with the target until it gives its IKE_SA up; the latter is reported as
`handover-out-of-step`.
"""

from __future__ import annotations

from gossipsa.core.failover.client_context import ClientContext, ClientHandover
from gossipsa.core.failover.conflict import Conflicts
from gossipsa.core.failover.installing import Removals
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.reclaim import Reclaim
from gossipsa.core.failover.states import Event, State
from gossipsa.core.failover.used_message_ids import UsedMessageIds
from gossipsa.core.model.failover_messages import AnswerOffers, Offer, OfferAnswer, OfferClients, OfferOutcome
from gossipsa.core.model.replication_messages import in_parts
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName

_MS = 1_000_000
_OFFER_REPEAT_NS = 1_000 * _MS
_RECORD_NS = 50 * _MS
"""A target has a change of the record within that time, mostly."""
_RESERVING_LEVEL = 2
"""A target of level 1 calls clients with the message IDs that our IKE daemon is about to use."""
_TARGET_PATIENCE_NS = 60_000 * _MS
"""Longer than any redirect of a target lasts, with the default settings."""
_UNOFFERED_NS = 5_000 * _MS
"""So long a target has to get the record: meanwhile the client takes no request of our IKE daemon."""
_LEAVING_NS = 2_000 * _MS
"""Longer than a target takes from the client's answer until it serves."""


class Handovers(FailoverComponent):
    """All planned moves away from this gateway: what is done in each of their states."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        conflicts: Conflicts,
        removals: Removals,
        used_message_ids: UsedMessageIds,
        calls_back: Reclaim,
    ) -> None:
        super().__init__(shared)
        self._conflicts = conflicts
        self._removals = removals
        self._used_message_ids = used_message_ids
        self._reclaim = calls_back
        self._chosen: dict[ClientId, ClientContext] = {}
        self._offers: dict[GatewayName, list[Offer]] = {}

        self._contexts.attach(self, "handovers")

    def __len__(self) -> int:
        """Clients that are to be moved, or being moved, or not quite gone."""
        return self._contexts.moving + len(self._removals)

    def may_try(self, client: ClientId, *, now_ns: int) -> bool:
        """False for a client with which something is being done, or that stayed not long ago."""
        case = self._contexts.ours(client)
        if case is None or case.state is not State.OURS:
            return False
        stayed_ns = case.whereabouts.stayed_ns
        return stayed_ns is None or now_ns - stayed_ns >= self._settings.hold_retry_ns

    def begin(self, client: ClientId, target: GatewayInstance, *, now_ns: int) -> bool:
        """Wants an owned client moved, unless that is under way. False if it has yet to be served here."""
        case = self._contexts.open(client)
        if case.state is State.OURS:
            self._chosen[client] = case
            self._contexts.begin_move(case, ClientHandover(target), Event.MOVE_WANTED, now_ns=now_ns)
        return case.in_move is not None

    def cancel_waiting(self, *, now_ns: int) -> None:
        """Those that have not begun stay. What has begun goes on: only the client can end it."""
        for case in tuple(self._chosen.values()):
            self._contexts.fire(case, Event.CANCELLED, now_ns=now_ns)

    def gateway_lost(self, name: GatewayName, *, now_ns: int) -> None:
        """It failed, left, or began anew without what it was doing."""
        for case in self._contexts.moves():
            if case.handover.target.gateway == name:
                self._lose_target(case, now_ns)
        self._reclaim.taker_lost(name, now_ns=now_ns)

    def hear_answers(self, sender: GatewayInstance, message: AnswerOffers, *, now_ns: int) -> None:
        """Of a target to our offers; or of a gateway that has called a client which we did not offer."""
        for answer in message.answers:
            case = self._contexts.open(answer.client)
            handover = case.in_move
            if case.is_ours and answer.remote is not None:
                # mark: client-roamed-during-reclaim
                case.note_heard_at(answer.remote)
            if handover is not None and answer.outcome is OfferOutcome.GAVE_UP:
                handover.left_by(sender)
            is_offered = handover is not None and (handover.target, handover.epoch) == (sender, answer.epoch)
            if is_offered and case.state is not State.RECALLING:
                self._hear_target(case, answer, now_ns)
            else:
                self._reclaim.hear_of_call(case, sender, answer, now_ns=now_ns)

    def finish(self, *, now_ns: int) -> None:
        """Ends a run of the core: begins what may begin, and sends offers."""
        while self._chosen and self._reclaim.has_room:
            self._contexts.fire(next(iter(self._chosen.values())), Event.SLOT_FREE, now_ns=now_ns)
        for name, offers in self._offers.items():
            for part in in_parts(offers):
                self._outbox.send(name, OfferClients(offers=part))
        self._offers.clear()

    def _hear_target(self, case: ClientContext, answer: OfferAnswer, now_ns: int) -> None:
        match answer.outcome:
            case OfferOutcome.ACCEPTED:
                self._contexts.fire(case, Event.ACCEPTED, now_ns=now_ns)
            case OfferOutcome.REFUSED:
                self._contexts.fire(case, Event.REFUSED, now_ns=now_ns)
            case OfferOutcome.GAVE_UP:
                case.handover.note_next_message_id(answer.next_message_id)
                self._contexts.fire(case, Event.GAVE_UP, now_ns=now_ns)
            case OfferOutcome.SERVING:
                case.handover.target_serves()
                self._contexts.fire(case, Event.SERVING, now_ns=now_ns)

    def _dequeue(self, case: ClientContext) -> None:
        del self._chosen[case.client]

    def _reserve(self, case: ClientContext, now_ns: int) -> None:
        handover = case.handover
        handover.begin(now_ns)
        if self._peers.level(handover.target.gateway) >= _RESERVING_LEVEL:
            known = case.ike_sa.message_id_initiator
            reserved = self._used_message_ids.reserve(case)
            # Those of an earlier offer may be left still: our IKE daemon is told nothing then.
            handover.reserve(reserved, is_applied=case.ike_sa.message_id_initiator == known)
        self._offer(case, now_ns)

    def _offer(self, case: ClientContext, now_ns: int) -> None:
        handover, record = case.handover, case.record
        if handover.reserved is not None and not (
            handover.is_reserved and handover.target in case.owned.acknowledged_by()
        ):
            # It does not know yet which message IDs are left to it.
            self._contexts.wait(case, until_ns=now_ns + _RECORD_NS)
            return
        handover.offer(record.epoch)
        offer = Offer(client=record.client, epoch=record.epoch, sequence=record.sequence)
        self._offers.setdefault(handover.target.gateway, []).append(offer)
        self._contexts.wait(case, until_ns=now_ns + _OFFER_REPEAT_NS)

    def _offer_again(self, case: ClientContext, now_ns: int) -> None:
        handover = case.handover
        if now_ns >= handover.began_ns + _TARGET_PATIENCE_NS:
            self._lose_target(case, now_ns)
        # mark: unoffered-move-expires
        elif handover.epoch is None and now_ns >= handover.began_ns + _UNOFFERED_NS:
            self._contexts.fire(case, Event.REFUSED, now_ns=now_ns)
        else:
            self._offer(case, now_ns)

    def _await_target(self, case: ClientContext, _: int) -> None:
        self._contexts.wait(case, until_ns=case.handover.began_ns + _TARGET_PATIENCE_NS)

    def _lose_target(self, case: ClientContext, now_ns: int) -> None:
        self._contexts.fire(case, Event.TARGET_LOST, now_ns=now_ns)

    def _let_go(self, case: ClientContext, now_ns: int) -> None:
        handover = case.handover
        assert handover.left is not None
        self._contexts.wait(case, until_ns=now_ns + _LEAVING_NS)
        self._conflicts.disown(case, handover.left[1], now_ns=now_ns)
        if handover.serves:
            self._contexts.fire(case, Event.SERVING, now_ns=now_ns)
        self._outbox.report("client-handed-over", client=case.client, gateway=handover.target.gateway)

    def _take_out(self, case: ClientContext, _: int) -> None:
        assert case.handover.left is not None
        self._removals.take_out(case, *case.handover.left)
