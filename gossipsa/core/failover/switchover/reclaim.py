"""Reclaims clients that may have followed a redirect from a gateway that does not serve them.

A switchover's target that gives up or stops responding may have moved the client without receiving its
answer. The owner therefore redirects the client to itself. When the client answers, the owner continues above
the target's epoch, and above the target's sequence numbers, which may have advanced the client's replay
window. The repair of message IDs sends the redirect and finds its ID (used_message_ids.py). If the target
does serve the client and is only cut off from us, the usual conflict rules apply (conflict.py).

The same can happen when a standby wrongly declares us dead. As soon as it learns that we are alive, it
reports that it has redirected the client, and later it reports the outcome. Until then it may still take the
client over, and we do nothing. If it gives the client up, or dies before reporting, we reclaim the client.
Because there may be many such clients, those whose packets still reach us are skipped.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

import msgspec

from gossipsa.core.failover.keys.numbers import RaisedCeilings
from gossipsa.core.failover.message_ids.used_message_ids import RESERVED, UsedMessageIds
from gossipsa.core.failover.ownership.conflict import FRESH_NS, PATIENCE_NS, Conflicts
from gossipsa.core.failover.state.client_context import ClientContext, ForeignRedirect
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.move import Move, Reclaiming, Rival
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import IN_MOVE, Event, State
from gossipsa.core.model.failover_messages import (
    AcknowledgeOwnership,
    CloseWindows,
    OfferAnswer,
    OfferOutcome,
)
from gossipsa.core.model.members import is_running
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName
from gossipsa.ikev2.nat_detection import NatCondition, is_encapsulated

_AFTER_FOREIGN_REDIRECT = 5
"""Message IDs to try at first if another gateway may have used some: for its redirect, and for a rekey."""
_ACTIVATION_NS = 50_000_000
"""Delay before checking again whether a client that has just answered us is being served."""


class Reclaim(FailoverComponent):
    """Schedules and sends reclaims, and finishes every switchover after which the client stays here."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        conflicts: Conflicts,
        used_message_ids: UsedMessageIds,
        ceilings: RaisedCeilings,
    ) -> None:
        super().__init__(shared)
        self._conflicts = conflicts
        self._used_message_ids = used_message_ids
        self._ceilings = ceilings
        self._due: dict[ClientId, ClientContext] = {}
        """Clients whose reclaim is due and waiting for a free slot."""
        self._repeats: set[ClientId] = set()
        """Clients whose due reclaim only repeats our own redirect."""
        self._is_leaving = False
        self._deadlines.on(Due.CALL_BACK, lambda context, _: self._reclaim_now(context))
        self._contexts.when_entered(State.OURS, self._keep, since=IN_MOVE)
        self._contexts.when_entered(State.RECALLING, self._recall)
        self._contexts.when_waited(State.RECALLING, self._send_redirect)

    @property
    def has_room(self) -> bool:
        """True if another switchover or reclaim may start."""
        return self._contexts.moving - self._contexts.counts[State.CHOSEN] < self._moves_at_once

    # Deciding which clients to reclaim

    def hear_of_call(
        self, case: ClientContext, sender: GatewayInstance, answer: OfferAnswer, *, now_ns: int
    ) -> None:
        """Handle a gateway's report about its redirect of a client that we did not offer."""
        if answer.outcome is OfferOutcome.CALLED:
            case.open_call = ForeignRedirect(sender, answer.next_message_id)
        elif answer.outcome is OfferOutcome.GAVE_UP:
            self.left_to_us(
                case.client,
                sender,
                next_message_id=answer.next_message_id,
                # mark: ignored-client-may-be-reclaimed
                was_told=answer.remote is None,
                now_ns=now_ns,
            )

    def left_to_us(
        self,
        client: ClientId,
        by: GatewayInstance,
        *,
        next_message_id: int = 0,
        was_told: bool = True,
        now_ns: int,
    ) -> None:
        """Schedule a reclaim of a client that another gateway gave up. See `ForeignRedirect`."""
        context = self._contexts.open(client)
        self._end_foreign_redirect(
            context, ForeignRedirect(by, next_message_id, ended_ns=now_ns, was_told=was_told)
        )
        self._conflicts.rival_yielded(client, by.gateway, now_ns=now_ns)
        # mark: reclaim-before-rekey
        if context.is_ours and self._uses_service_address(context):
            self._reclaim_now(context)

    def former_owner_stopped(self, sender: GatewayInstance, message: CloseWindows, *, now_ns: int) -> None:
        """Repeat the redirect of clients that their former owner's last ESP may have drawn back.

        A client that sees a NAT only on the gateway's side takes ESP from another address for a new NAT
        mapping, and follows it (RFC 7296 section 2.23).
        """
        for update in message.updates:
            context = self._contexts.ours(update.client)
            if context is None or context.whereabouts.former != sender or context.ended_call is not None:
                continue
            ike_sa = context.ike_sa
            follows_esp = is_encapsulated(ike_sa) and not ike_sa.conditions & NatCondition.CLIENT_BEHIND_NAT
            if follows_esp and not self._uses_service_address(context):
                context.ended_call = ForeignRedirect(sender, 0, ended_ns=now_ns)
                self._repeats.add(context.client)
                self._reclaim_now(context)

    def hear_acknowledgement(
        self, sender: GatewayInstance, message: AcknowledgeOwnership, *, now_ns: int
    ) -> None:
        """Reclaim contested clients if the rival confirms that it no longer has them under its own ID."""
        for ownership in message.ownerships:
            context = self._contexts.ours(ownership.connection.client) if ownership.connection else None
            contest = context.whereabouts.contest if context is not None else None
            if context is None or contest is None or contest.rival.holder != sender:
                continue
            if contest.rival.connection is not None and contest.rival.connection.client == ownership.client:
                # mark: rival-without-client
                self.left_to_us(context.client, sender, now_ns=now_ns)

    def hear_of_ticket_calls(self, by: GatewayInstance, holders: Sequence[ClientId], *, now_ns: int) -> None:
        """Schedule reclaims of the clients with tickets. A gateway needs no copy to redirect those."""
        self._backlog.begin(partial(self._reclaim_unless_contested, by), holders, now_ns=now_ns)

    def _reclaim_unless_contested(self, by: GatewayInstance, client: ClientId, now_ns: int) -> None:
        context = self._contexts.ours(client)
        # A contest shows that the other gateway still serves the client, and must not be ended.
        if context is not None and not context.is_contested:
            self.left_to_us(client, by, now_ns=now_ns)

    def taker_lost(self, name: GatewayName, *, now_ns: int) -> None:
        """End the redirects of a gateway that failed, left or restarted, and will never report them."""
        for context in self._contexts:
            call = context.open_call
            # mark: redirecting-gateway-lost
            if call is not None and call.taker.gateway == name:
                self._end_foreign_redirect(context, msgspec.structs.replace(call, ended_ns=now_ns))

    def gateway_restarted(self, gateway: GatewayInstance, *, now_ns: int) -> None:
        """Reclaim the clients taken from a restarted gateway that do not answer our IKE daemon.

        Its previous instance may have reclaimed them, and died before reporting that.
        """
        self._backlog.begin(
            partial(self._reclaim_if_unanswered, gateway), self._replicator.clients(), now_ns=now_ns
        )

    def _reclaim_if_unanswered(self, former: GatewayInstance, client: ClientId, now_ns: int) -> None:
        context = self._contexts.ours(client)
        if context is None or not context.is_asked:
            return
        # A former owner that has sent its last counters had removed the client.
        taken = context.whereabouts.taken
        has_let_go = taken and taken.owner == former.gateway and context.whereabouts.former is None
        # mark: former-owner-may-have-reclaimed
        if former.gateway in context.record.former_owners and not has_let_go:
            self.left_to_us(client, former, now_ns=now_ns)

    def ask(self, case: ClientContext, rival: Rival, *, now_ns: int) -> None:
        """Redirect a silent client that has also connected to a rival. The client stays if it answers us."""
        handover = case.in_move
        if handover is None:
            asking = Move(rival.holder, rival=rival, is_called=False)
            self._contexts.begin_move(case, asking, Event.GAVE_UP, now_ns=now_ns)
        else:
            # A reclaim is already in progress, or follows if the target does not take the client.
            handover.meet(rival)

    def leave(self) -> None:
        """Stop starting reclaims, because gossipsa is about to exit.

        A reclaim makes the IKE daemon skip message IDs. If gossipsa exits before it has sent requests with
        those IDs, the client ignores the IKE daemon's later requests.
        """
        self._is_leaving = True
        self._due.clear()

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return now_ns if self._due and self.has_room else None

    def tick(self, *, now_ns: int) -> None:
        """Start the due reclaims, except for clients that are evidently still here."""
        while self._due and self.has_room:
            context = self._due.pop(next(iter(self._due)))
            if context.state is State.ACTIVATING:
                self._deadlines.set(Due.CALL_BACK, context, now_ns + _ACTIVATION_NS)
                continue
            call = context.take_ended_call()
            is_repeat = context.client in self._repeats
            self._repeats.discard(context.client)
            self._contexts.note_changed(context)
            if call is None or not context.is_ours or self._is_here(context, call):
                continue
            # mark: reclaim-waits-for-conflict
            if context.state is not State.OURS or context.is_contested:
                # Postpone: the client's packets must first decide between us and a rival that has it too.
                self._end_foreign_redirect(context, msgspec.structs.replace(call, ended_ns=now_ns))
                continue
            # mark: redirect-by-other-gateway-noted
            handover = Move(call.taker, next_message_id=call.next_message_id, is_called=not is_repeat)
            self._contexts.begin_move(context, handover, Event.GAVE_UP, now_ns=now_ns)

    def _end_foreign_redirect(self, context: ClientContext, call: ForeignRedirect) -> None:
        """Note that another gateway's redirect has ended, and schedule the reclaim. Repeats are ignored."""
        self._repeats.discard(context.client)
        known = context.ended_call
        context.open_call = None
        if known is None or (call.was_told and not known.was_told):
            context.ended_call = call
            self._deadlines.set(Due.CALL_BACK, context, call.ended_ns + PATIENCE_NS)
        elif call.was_told and call.taker != known.taker:
            # Packets received since the first gateway's redirect prove nothing about this later one.
            # mark: second-redirect-raises-message-id
            next_message_id = max(call.next_message_id, known.next_message_id)
            context.ended_call = msgspec.structs.replace(call, next_message_id=next_message_id)
        # mark: redirect-confirmed-later
        elif known.was_told and not call.was_told:
            # The client was redirected and is now sending to another gateway, so do not wait.
            self._reclaim_now(context)

    def _reclaim_now(self, context: ClientContext) -> None:
        self._deadlines.cancel(Due.CALL_BACK, context)
        if self._is_leaving:
            return
        self._due[context.client] = context

    def _is_here(self, context: ClientContext, call: ForeignRedirect) -> bool:
        """True if we have sent the client a reclaim since the other redirect, or received its packets."""
        if context.whereabouts.called_ns > call.ended_ns:
            return True
        if call.next_message_id > context.ike_sa.message_id_initiator:
            # The client ignores the IKE daemon's next request, because the other gateway has used its ID.
            return False
        if call.was_told and context.whereabouts.heard_before_ns < call.ended_ns + FRESH_NS // 2:
            # On a busy gateway, or during an import, a single reading can be late by any time.
            return False
        since_ns = call.ended_ns + (FRESH_NS if call.was_told else -FRESH_NS)
        return context.whereabouts.is_heard_since(since_ns) and not self._uses_service_address(context)

    def _uses_service_address(self, context: ClientContext) -> bool:
        """True for a client of a service address, whose packets arrive here whichever redirect it took."""
        return self._advertised_addresses.is_service_address(context.ike_sa.local.address)

    # Sending the reclaim

    def _recall(self, context: ClientContext, now_ns: int) -> None:
        handover, state = context.handover, context.record.state
        handover.phase = Reclaiming()
        if handover.is_called:
            self._outbox.report(
                "handover-failed",
                client=context.client,
                gateway=handover.target.gateway,
                detail=context.cause.value,
            )
        # mark: old-ike-sa-message-id-ignored
        if len(state.ike_sas) > 1 and handover.next_message_id > state.ike_sa.message_id_initiator:
            # The other gateway's message ID may refer to the previous IKE_SA.
            handover.next_message_id = 0
        self._send_redirect(context, now_ns)

    def _send_redirect(self, context: ClientContext, now_ns: int) -> None:
        """Have the redirect sent, and count the rounds until the client is considered silent."""
        handover, waits_ns = context.handover, self._settings.redirect_retransmit_ns
        phase = handover.reclaiming
        if (
            phase.sendings >= len(waits_ns)
            or (handover.rival is not None and phase.sendings >= self._sendings_max(handover))
            or (phase.sendings and (phase.redirect is None or phase.redirect.refusal is not None))
        ):
            self._contexts.fire(context, Event.UNANSWERED, now_ns=now_ns)
            return
        # Start again if the IKE_SA was rekeyed, or another gateway has used all the skipped IDs.
        if not phase.sendings or context.window is None or not context.window.is_reclaim:
            # mark: reclaim-started
            phase.redirect = self._used_message_ids.reclaim(
                context,
                first=0 if phase.sendings else handover.next_message_id,
                count=_AFTER_FOREIGN_REDIRECT if handover.is_called else RESERVED,
                was_called=handover.is_called,
                now_ns=now_ns,
            )
        self._contexts.wait(context, until_ns=now_ns + waits_ns[phase.sendings])
        phase.sendings += 1

    def _sendings_max(self, handover: Move) -> int:
        """Transmissions to a client that may be a rival's. The names break the tie, so one gives up first."""
        return self._settings.redirect_sendings_a_message_id + 1 + (self._me.gateway > handover.other.gateway)

    def ike_received(self, case: ClientContext, data: bytes, *, now_ns: int) -> None:
        """Check whether an IKE message is the client's answer to a reclaim."""
        redirect = case.handover.reclaiming.redirect if case.state is State.RECALLING else None
        if redirect is not None and redirect.hear(data):
            self._contexts.fire(case, Event.ANSWERED, now_ns=now_ns)

    # Finishing

    def _keep(self, context: ClientContext, now_ns: int) -> None:
        handover, cause = context.handover, context.cause
        redirect = handover.phase.redirect if isinstance(handover.phase, Reclaiming) else None
        rival = handover.rival
        # A rival that restarted has lost the client too, and one that is cut off may have given it up.
        is_there = is_running(self._peers, handover.other)
        # The client may have ignored our message IDs. Its traffic still shows that it is here.
        is_heard = cause is Event.UNANSWERED and context.whereabouts.is_heard_since(now_ns - FRESH_NS)
        if rival is not None and cause is Event.UNANSWERED and is_there and not is_heard:
            if not rival.is_unproven:
                self._conflicts.give_up(context, rival, now_ns=now_ns)
                return
            self._conflicts.leave_undecided(context, rival)
        is_repeat = rival is None and not handover.is_called
        # A client that ignored this gateway too was asleep, and has not declined the target.
        sendings = handover.phase.sendings if isinstance(handover.phase, Reclaiming) else 0
        was_asleep = cause is Event.ANSWERED and sendings > self._sendings_max(handover)
        if cause is not Event.CANCELLED and not is_repeat and not was_asleep:
            context.whereabouts.stayed_ns = now_ns
            context.whereabouts.failed_moves += 1
        if redirect is not None:
            # mark: reclaim-after-failed-check
            if handover.is_called or cause is Event.ANSWERED:
                # Otherwise we have not tried the message IDs that follow another gateway's redirect.
                context.whereabouts.called_ns = now_ns
            if cause is Event.ANSWERED:
                context.whereabouts.reclaimed_ns = now_ns
                # The target may have taken the client over without reporting it.
                target = handover.target
                other = rival or Rival(target.gateway, Epoch(context.record.epoch.counter + 1, target.boot))
                self._conflicts.overtake(context, other, last_redirect=redirect.answered, now_ns=now_ns)
                # mark: answer-before-reclaim
                was_left_to_us = context.ended_call is not None
                if handover.is_called or was_left_to_us or (rival is not None and rival.connection is None):
                    # Another gateway may have sent under these keys. This answer ends all reclaims.
                    self._ceilings.go_above_target(context, now_ns=now_ns)
        elif context.is_ours:
            # Fill the message IDs that were reserved for the target.
            self._used_message_ids.begin_again(context, now_ns=now_ns)
        self._outbox.report("client-kept", client=context.client, detail=cause.value)
        if rival is not None and (redirect is None or (is_heard and is_there)):
            # The client has not shown yet which gateway it uses.
            self._conflicts.meet(context, rival, now_ns=now_ns)

    def answered_late(self, case: ClientContext, *, now_ns: int) -> None:
        """Handle an answer that arrives after the reclaim timed out. The record proves it to any rival."""
        self._ceilings.go_above_target(case, now_ns=now_ns)
        self._conflicts.end_undecided(case, now_ns=now_ns)
        case.whereabouts.stayed_ns = None
        # mark: reclaim-answered-late
        self._outbox.report("client-kept", client=case.client, detail="the client confirmed the reclaim late")
