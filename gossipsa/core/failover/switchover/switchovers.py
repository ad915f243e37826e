"""The owner's side of a switchover, in which a live owner offers a client to another gateway, the target.

Rule R9: the owner serves the client until it has answered the target, and the target sends no ESP before that
answer. The owner keeps to its own sequence numbers, and the target to the lanes that it was granted as a
replica. Both can therefore have the SAs at once without reusing a number, whenever either of them dies, and a
failed switchover needs no rollback.

As in every takeover, the client's answer is the commit point. When the owner learns of it, it gives up
ownership, and sets its lanes aside for sharing (lane_sharing.py). Its SAs keep forwarding
until the target reports that it serves the client, or for a short time without such a report. The owner then
blocks and deletes the SAs without sending a DELETE. It sends the target the last sequence numbers that its
kernel received, which close the target's replay windows.

The owner freezes the client's IKE_SA before the offer (freezes.py), so the target gets the final keys. If
the target gives up, stops responding or outlasts the freeze, the owner reclaims the client (reclaim.py).

On a host that cannot freeze, a rekey can still collide with the switchover. Our IKE daemon must then also
skip the message IDs of the target's redirect: a client that answers without moving sends its response to us,
and charon deletes an IKE_SA if it receives a response with the message ID of its own next request.
"""

from gossipsa.core.failover.ends.ended_sessions import EndedSessions
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.ownership.conflict import Conflicts
from gossipsa.core.failover.recovery.departures import Departures
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_label import client_label
from gossipsa.core.failover.state.move import Move
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import AT_TARGET, Event, State
from gossipsa.core.failover.switchover.freezes import POLL_NS, Freezes, Readiness
from gossipsa.core.failover.switchover.reclaim import Reclaim
from gossipsa.core.failover.takeover.installing import Removals
from gossipsa.core.model.failover_messages import AnswerOffers, Offer, OfferAnswer, OfferClients, OfferOutcome
from gossipsa.core.model.replication_messages import in_parts
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName

_MS = 1_000_000
_OFFER_REPEAT_NS = 1_000 * _MS
_RECORD_NS = 50 * _MS
"""The time in which a record update usually reaches the target."""
_TARGET_TIMEOUT_NS = 60_000 * _MS
"""How long to wait for the target without a freeze: longer than any redirect takes by default."""
_UNOFFERED_NS = 5_000 * _MS
"""How long the target has to acknowledge the record. The client ignores our IKE daemon meanwhile."""
_EVACUATION_RETRY_NS = 2_000 * _MS
"""A client of a faulty gateway may have no traffic. The wait grows by this much with each failure."""
_LEAVING_NS = 2_000 * _MS
"""How long our SAs stay after the client's answer: longer than the target needs to start serving."""


class Switchovers(FailoverComponent):
    """Runs the switchovers away from this gateway, and implements the actions of their states."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        conflicts: Conflicts,
        removals: Removals,
        used_message_ids: UsedMessageIds,
        reclaim: Reclaim,
        freezes: Freezes,
        departures: Departures,
        ended_sessions: EndedSessions,
    ) -> None:
        super().__init__(shared)
        self._conflicts = conflicts
        self._removals = removals
        self._used_message_ids = used_message_ids
        self._reclaim = reclaim
        self._freezes = freezes
        self._departures = departures
        self._ended_sessions = ended_sessions
        self.declined: set[ClientId] = set()
        """The clients of this drain that a target has refused, or that did not follow it."""
        self._chosen: dict[ClientId, ClientContext] = {}
        self._offers: dict[GatewayName, list[Offer]] = {}
        self._forgotten_ns = 0

        self._contexts.when_entered(State.REPLICA, self._take_out, since=(State.LEAVING,))
        self._contexts.when_left(State.CHOSEN, self._dequeue)
        self._contexts.when_entered(State.OFFERED, self._reserve)
        self._contexts.when_waited(State.OFFERED, self._offer_again)
        self._contexts.when_entered(State.MOVING, self._await_target)
        self._contexts.when_waited(State.MOVING, self._lose_target)
        self._contexts.when_entered(State.LEAVING, self._let_go)
        self._contexts.when_waited(State.LEAVING, self._lose_target)

    def __len__(self) -> int:
        """The number of clients that are queued for a switchover, in one, or still being removed."""
        return self._contexts.moving + len(self._removals)

    def may_try(self, client: ClientId, *, now_ns: int) -> bool:
        """True if we own the client, no operation on it is in progress, and no move of it failed recently."""
        context = self._contexts.ours(client)
        if context is None or context.state is not State.OURS:
            return False
        # mark: client-without-keys-stays
        if context.record.awaits_keys:
            # The target would get no CHILD_SAs.
            return False
        stayed_ns = context.evidence.stayed_ns
        if stayed_ns is None or stayed_ns < self._forgotten_ns:
            return True
        wait_ns = self._settings.hold_retry_ns
        if self._peers.is_evacuating():
            wait_ns = min(wait_ns, _EVACUATION_RETRY_NS * context.evidence.failed_moves)
        return now_ns - stayed_ns >= wait_ns

    def forget_failures(self, *, now_ns: int) -> None:
        """Let every client be tried again at once. The drain before a stop cannot wait for a retry."""
        self._forgotten_ns = now_ns
        self.declined.clear()

    def begin(self, client: ClientId, target: GatewayInstance, *, now_ns: int) -> bool:
        """Queue a switchover unless one is in progress. False if the client cannot be moved yet."""
        context = self._contexts.open(client)
        if context.state is State.OURS and not context.record.awaits_keys:
            if (context.evidence.stayed_ns or 0) < self._forgotten_ns:
                context.evidence.failed_moves = 0
            self._chosen[client] = context
            self._contexts.begin_move(context, Move(target), Event.MOVE_WANTED, now_ns=now_ns)
        return context.in_move is not None

    def cancel_waiting(self, *, now_ns: int) -> None:
        """Cancel the queued switchovers. Those in progress continue, as only the client can end them."""
        for context in tuple(self._chosen.values()):
            self._contexts.fire(context, Event.CANCELLED, now_ns=now_ns)

    def gateway_lost(self, name: GatewayName, *, now_ns: int) -> None:
        """Abort the switchovers to a gateway that failed, left or restarted."""
        for context in self._contexts.moves():
            if context.move.target.gateway == name:
                self._contexts.fire(context, Event.TARGET_LOST, now_ns=now_ns)
        self._reclaim.redirector_lost(name, now_ns=now_ns)

    def hear_answers(self, sender: GatewayInstance, message: AnswerOffers, *, now_ns: int) -> None:
        """Handle a target's answers to our offers, or a gateway's report of a redirect without an offer."""
        for answer in message.answers:
            context = self._contexts.open(answer.client)
            move = context.in_move
            if context.is_ours and answer.remote is not None:
                # mark: client-roamed-during-reclaim
                context.note_heard_at(answer.remote)
            if move is not None and answer.outcome is OfferOutcome.GAVE_UP:
                move.left_by(sender)
            if move is not None and move.is_offer(sender, answer.epoch):
                self._handle_target_answer(context, answer, now_ns)
            else:
                self._reclaim.hear_of_redirect(context, sender, answer, now_ns=now_ns)

    def finish(self, *, now_ns: int) -> None:
        """At the end of a run of the core, start queued switchovers while slots are free, and send offers."""
        while self._chosen and self._reclaim.has_room:
            self._contexts.fire(next(iter(self._chosen.values())), Event.SLOT_FREE, now_ns=now_ns)
        for name, offers in self._offers.items():
            for part in in_parts(offers):
                self._outbox.send(name, OfferClients(offers=part))
        self._offers.clear()

    def _handle_target_answer(self, context: ClientContext, answer: OfferAnswer, now_ns: int) -> None:
        if answer.outcome in (OfferOutcome.REFUSED, OfferOutcome.GAVE_UP) and self._peers.is_draining(
            self._me.gateway
        ):
            self.declined.add(context.client)
        match answer.outcome:
            case OfferOutcome.ACCEPTED:
                self._contexts.fire(context, Event.ACCEPTED, now_ns=now_ns)
            case OfferOutcome.REFUSED:
                self._contexts.fire(context, Event.REFUSED, now_ns=now_ns)
            case OfferOutcome.GAVE_UP:
                context.move.next_message_id = answer.next_message_id
                self._contexts.fire(context, Event.GAVE_UP, now_ns=now_ns)
            case OfferOutcome.SERVING:
                context.move.switchover.serves = True
                self._contexts.fire(context, Event.SERVING, now_ns=now_ns)
                self._yield_to_target(context, now_ns)

    def _yield_to_target(self, context: ClientContext, now_ns: int) -> bool:
        """Give a client up if its target has announced that it owns it, and is alive."""
        if context.state not in AT_TARGET:
            return False
        target, phase = context.move.target, context.move.switchover
        if phase.left is None or not self._peers.is_alive(target.gateway):
            return False
        phase.left = (context.record, phase.left[1])
        self._contexts.fire(context, Event.TAKEN, now_ns=now_ns)
        return True

    def _dequeue(self, context: ClientContext) -> None:
        del self._chosen[context.client]

    def _reserve(self, context: ClientContext, now_ns: int) -> None:
        context.move.switchover.began_ns = now_ns
        self._prepare(context, now_ns)

    def _prepare(self, context: ClientContext, now_ns: int) -> None:
        """Freeze the client, or else reserve message IDs for the target, and go on to the offer."""
        phase = context.move.switchover
        readiness = self._freezes.client(context, now_ns=now_ns)
        if readiness is Readiness.NOT_YET:
            self._contexts.wait(context, until_ns=now_ns + POLL_NS)
            return
        phase.began_ns, phase.is_prepared = now_ns, True
        if readiness is Readiness.UNFROZEN:
            self._used_message_ids.reserve(context)
        self._offer(context, now_ns)

    def _offer(self, context: ClientContext, now_ns: int) -> None:
        move, record = context.move, context.record
        if context.is_skipping or move.target not in context.owned.acknowledged_by():
            # The target lacks the final record.
            self._contexts.wait(context, until_ns=now_ns + _RECORD_NS)
            return
        move.switchover.epoch = record.epoch
        offer = Offer(client=record.client, epoch=record.epoch, sequence=record.sequence)
        self._offers.setdefault(move.target.gateway, []).append(offer)
        self._contexts.wait(context, until_ns=now_ns + _OFFER_REPEAT_NS)

    def _offer_again(self, context: ClientContext, now_ns: int) -> None:
        phase = context.move.switchover
        if not phase.is_prepared:
            self._prepare(context, now_ns)
        elif now_ns >= self._deadline_ns(context):
            self._lose_target(context, now_ns)
        # mark: unoffered-move-expires
        elif phase.epoch is None and now_ns >= phase.began_ns + _UNOFFERED_NS:
            self._contexts.fire(context, Event.REFUSED, now_ns=now_ns)
        else:
            self._offer(context, now_ns)

    def _await_target(self, context: ClientContext, _: int) -> None:
        self._contexts.wait(context, until_ns=self._deadline_ns(context))

    def _deadline_ns(self, context: ClientContext) -> int:
        thaws_ns = self._freezes.ends_ns(context)
        return thaws_ns or context.move.switchover.began_ns + _TARGET_TIMEOUT_NS

    def _lose_target(self, context: ClientContext, now_ns: int) -> None:
        # Only the target's report that it serves the client may have been lost.
        if not self._yield_to_target(context, now_ns):
            self._contexts.fire(context, Event.TARGET_LOST, now_ns=now_ns)

    def _let_go(self, context: ClientContext, now_ns: int) -> None:
        target, phase = context.move.target, context.move.switchover
        assert phase.left is not None
        self._contexts.wait(context, until_ns=now_ns + _LEAVING_NS)
        record = self._conflicts.disown(context, phase.left[1], now_ns=now_ns)
        self._departures.switched_over(record, phase.left[1], now_ns)
        self._ended_sessions.passed_on(record.client, now_ns)
        if phase.copy is not None:
            self._store.put(phase.copy)
        if phase.serves:
            self._contexts.fire(context, Event.SERVING, now_ns=now_ns)
        label = client_label(record.state.ike_sa)
        self._outbox.report("client-handed-over", client=context.client, gateway=target.gateway, detail=label)

    def _take_out(self, context: ClientContext, _: int) -> None:
        left = context.move.switchover.left
        assert left is not None
        self._removals.take_out(context, *left)
