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
        self._deadlines.on(Due.RECLAIM, lambda context, _: self._reclaim_now(context))
        self._contexts.when_entered(State.OURS, self._keep, since=IN_MOVE)
        self._contexts.when_entered(State.RECLAIMING, self._begin_reclaim)
        self._contexts.when_waited(State.RECLAIMING, self._send_redirect)

    @property
    def has_room(self) -> bool:
        """True if another switchover or reclaim may start."""
        return self._contexts.moving - self._contexts.counts[State.CHOSEN] < self._moves_at_once

    # Deciding which clients to reclaim

    def hear_of_redirect(
        self, context: ClientContext, sender: GatewayInstance, answer: OfferAnswer, *, now_ns: int
    ) -> None:
        """Handle a gateway's report about its redirect of a client that we did not offer."""
        if answer.outcome is OfferOutcome.REDIRECTED:
            context.open_redirect = ForeignRedirect(sender, answer.next_message_id)
        elif answer.outcome is OfferOutcome.GAVE_UP:
            self.left_to_us(
                context.client,
                sender,
                next_message_id=answer.next_message_id,
                # mark: ignored-client-may-be-reclaimed
                was_sent=answer.remote is None,
                now_ns=now_ns,
            )

    def left_to_us(
        self,
        client: ClientId,
        by: GatewayInstance,
        *,
        next_message_id: int = 0,
        was_sent: bool = True,
        now_ns: int,
    ) -> None:
        """Schedule a reclaim of a client that another gateway gave up. See `ForeignRedirect`."""
        context = self._contexts.open(client)
        self._end_foreign_redirect(
            context, ForeignRedirect(by, next_message_id, ended_ns=now_ns, was_sent=was_sent)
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
            if context is None or context.evidence.former != sender or context.ended_redirect is not None:
                continue
            ike_sa = context.ike_sa
            follows_esp = is_encapsulated(ike_sa) and not ike_sa.conditions & NatCondition.CLIENT_BEHIND_NAT
            if follows_esp and not self._uses_service_address(context):
                context.ended_redirect = ForeignRedirect(sender, 0, ended_ns=now_ns)
                self._repeats.add(context.client)
                self._reclaim_now(context)

    def hear_acknowledgement(
        self, sender: GatewayInstance, message: AcknowledgeOwnership, *, now_ns: int
    ) -> None:
        """Reclaim contested clients if the rival confirms that it no longer has them under its own ID."""
        for ownership in message.ownerships:
            context = self._contexts.ours(ownership.connection.client) if ownership.connection else None
            contest = context.evidence.contest if context is not None else None
            if context is None or contest is None or contest.rival.instance != sender:
                continue
            if contest.rival.connection is not None and contest.rival.connection.client == ownership.client:
                # mark: rival-without-client
                self.left_to_us(context.client, sender, now_ns=now_ns)

    def hear_of_ticket_redirects(
        self, by: GatewayInstance, clients: Sequence[ClientId], *, now_ns: int
    ) -> None:
        """Schedule reclaims of the clients with tickets. A gateway needs no copy to redirect those."""
        self._backlog.begin(partial(self._reclaim_unless_contested, by), clients, now_ns=now_ns)

    def _reclaim_unless_contested(self, by: GatewayInstance, client: ClientId, now_ns: int) -> None:
        context = self._contexts.ours(client)
        # A contest shows that the other gateway still serves the client, and must not be ended.
        if context is not None and not context.is_contested:
            self.left_to_us(client, by, now_ns=now_ns)

    def redirector_lost(self, name: GatewayName, *, now_ns: int) -> None:
        """End the redirects of a gateway that failed, left or restarted, and will never report them."""
        for context in self._contexts:
            foreign = context.open_redirect
            # mark: redirecting-gateway-lost
            if foreign is not None and foreign.redirector.gateway == name:
                self._end_foreign_redirect(context, msgspec.structs.replace(foreign, ended_ns=now_ns))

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
        taken = context.evidence.taken
        has_let_go = taken and taken.owner == former.gateway and context.evidence.former is None
        # mark: former-owner-may-have-reclaimed
        if former.gateway in context.record.former_owners and not has_let_go:
            self.left_to_us(client, former, now_ns=now_ns)

    def ask(self, context: ClientContext, rival: Rival, *, now_ns: int) -> None:
        """Redirect a silent client that has also connected to a rival. The client stays if it answers us."""
        move = context.in_move
        if move is None:
            asking = Move(rival.instance, rival=rival, is_redirected=False)
            self._contexts.begin_move(context, asking, Event.GAVE_UP, now_ns=now_ns)
        else:
            # A reclaim is already in progress, or follows if the target does not take the client.
            move.meet(rival)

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
                self._deadlines.set(Due.RECLAIM, context, now_ns + _ACTIVATION_NS)
                continue
            foreign = context.take_ended_redirect()
            is_repeat = context.client in self._repeats
            self._repeats.discard(context.client)
            self._contexts.note_changed(context)
            if foreign is None or not context.is_ours or self._is_here(context, foreign):
                continue
            # mark: reclaim-waits-for-conflict
            if context.state is not State.OURS or context.is_contested:
                # Postpone: the client's packets must first decide between us and a rival that has it too.
                self._end_foreign_redirect(context, msgspec.structs.replace(foreign, ended_ns=now_ns))
                continue
            # mark: redirect-by-other-gateway-noted
            move = Move(
                foreign.redirector, next_message_id=foreign.next_message_id, is_redirected=not is_repeat
            )
            self._contexts.begin_move(context, move, Event.GAVE_UP, now_ns=now_ns)

    def _end_foreign_redirect(self, context: ClientContext, foreign: ForeignRedirect) -> None:
        """Note that another gateway's redirect has ended, and schedule the reclaim. Repeats are ignored."""
        self._repeats.discard(context.client)
        known = context.ended_redirect
        context.open_redirect = None
        if known is None or (foreign.was_sent and not known.was_sent):
            context.ended_redirect = foreign
            self._deadlines.set(Due.RECLAIM, context, foreign.ended_ns + PATIENCE_NS)
        elif foreign.was_sent and foreign.redirector != known.redirector:
            # Packets received since the first gateway's redirect prove nothing about this later one.
            # mark: second-redirect-raises-message-id
            next_message_id = max(foreign.next_message_id, known.next_message_id)
            context.ended_redirect = msgspec.structs.replace(foreign, next_message_id=next_message_id)
        # mark: redirect-confirmed-later
        elif known.was_sent and not foreign.was_sent:
            # The client was redirected and is now sending to another gateway, so do not wait.
            self._reclaim_now(context)

    def _reclaim_now(self, context: ClientContext) -> None:
        self._deadlines.cancel(Due.RECLAIM, context)
        if self._is_leaving:
            return
        self._due[context.client] = context

    def _is_here(self, context: ClientContext, foreign: ForeignRedirect) -> bool:
        """True if we have sent the client a reclaim since the other redirect, or received its packets."""
        if context.evidence.reclaim_ended_ns > foreign.ended_ns:
            return True
        if foreign.next_message_id > context.ike_sa.message_id_initiator:
            # The client ignores the IKE daemon's next request, because the other gateway has used its ID.
            return False
        if foreign.was_sent and context.evidence.heard_before_ns < foreign.ended_ns + FRESH_NS // 2:
            # On a busy gateway, or during an import, a single reading can be late by any time.
            return False
        since_ns = foreign.ended_ns + (FRESH_NS if foreign.was_sent else -FRESH_NS)
        return context.evidence.is_heard_since(since_ns) and not self._uses_service_address(context)

    def _uses_service_address(self, context: ClientContext) -> bool:
        """True for a client of a service address, whose packets arrive here whichever redirect it took."""
        return self._advertised_addresses.is_service_address(context.ike_sa.local.address)

    # Sending the reclaim

    def _begin_reclaim(self, context: ClientContext, now_ns: int) -> None:
        move, state = context.move, context.record.state
        move.phase = Reclaiming()
        if move.is_redirected:
            self._outbox.report(
                "handover-failed",
                client=context.client,
                gateway=move.target.gateway,
                detail=context.cause.value,
            )
        # mark: old-ike-sa-message-id-ignored
        if len(state.ike_sas) > 1 and move.next_message_id > state.ike_sa.message_id_initiator:
            # The other gateway's message ID may refer to the previous IKE_SA.
            move.next_message_id = 0
        self._send_redirect(context, now_ns)

    def _send_redirect(self, context: ClientContext, now_ns: int) -> None:
        """Have the redirect sent, and count the rounds until the client is considered silent."""
        move, waits_ns = context.move, self._settings.redirect_retransmit_ns
        phase = move.reclaiming
        if (
            phase.sendings >= len(waits_ns)
            or (move.rival is not None and phase.sendings >= self._sendings_max(move))
            or (phase.sendings and (phase.redirect is None or phase.redirect.refusal is not None))
        ):
            self._contexts.fire(context, Event.UNANSWERED, now_ns=now_ns)
            return
        # Start again if the IKE_SA was rekeyed, or another gateway has used all the skipped IDs.
        if not phase.sendings or context.window is None or not context.window.is_reclaim:
            # mark: reclaim-started
            phase.redirect = self._used_message_ids.reclaim(
                context,
                first=0 if phase.sendings else move.next_message_id,
                count=_AFTER_FOREIGN_REDIRECT if move.is_redirected else RESERVED,
                was_redirected=move.is_redirected,
                now_ns=now_ns,
            )
        self._contexts.wait(context, until_ns=now_ns + waits_ns[phase.sendings])
        phase.sendings += 1

    def _sendings_max(self, move: Move) -> int:
        """Transmissions to a client that may be a rival's. The names break the tie, so one gives up first."""
        return self._settings.redirect_sendings_a_message_id + 1 + (self._me.gateway > move.other.gateway)

    def ike_received(self, context: ClientContext, data: bytes, *, now_ns: int) -> None:
        """Check whether an IKE message is the client's answer to a reclaim."""
        redirect = context.move.reclaiming.redirect if context.state is State.RECLAIMING else None
        if redirect is not None and redirect.hear(data):
            self._contexts.fire(context, Event.ANSWERED, now_ns=now_ns)

    # Finishing

    def _keep(self, context: ClientContext, now_ns: int) -> None:
        move, cause = context.move, context.cause
        redirect = move.phase.redirect if isinstance(move.phase, Reclaiming) else None
        rival = move.rival
        # A rival that restarted has lost the client too, and one that is cut off may have given it up.
        is_there = is_running(self._peers, move.other)
        # The client may have ignored our message IDs. Its traffic still shows that it is here.
        is_heard = cause is Event.UNANSWERED and context.evidence.is_heard_since(now_ns - FRESH_NS)
        if rival is not None and cause is Event.UNANSWERED and is_there and not is_heard:
            if not rival.is_unproven:
                self._conflicts.give_up(context, rival, now_ns=now_ns)
                return
            self._conflicts.leave_undecided(context, rival)
        is_repeat = rival is None and not move.is_redirected
        # A client that ignored this gateway too was asleep, and has not declined the target.
        sendings = move.phase.sendings if isinstance(move.phase, Reclaiming) else 0
        was_asleep = cause is Event.ANSWERED and sendings > self._sendings_max(move)
        if cause is not Event.CANCELLED and not is_repeat and not was_asleep:
            context.evidence.stayed_ns = now_ns
            context.evidence.failed_moves += 1
        if redirect is not None:
            # mark: reclaim-after-failed-check
            if move.is_redirected or cause is Event.ANSWERED:
                # Otherwise we have not tried the message IDs that follow another gateway's redirect.
                context.evidence.reclaim_ended_ns = now_ns
            if cause is Event.ANSWERED:
                context.evidence.reclaimed_ns = now_ns
                # The target may have taken the client over without reporting it.
                target = move.target
                other = rival or Rival(target.gateway, Epoch(context.record.epoch.counter + 1, target.boot))
                self._conflicts.overtake(context, other, last_redirect=redirect.answered, now_ns=now_ns)
                # mark: answer-before-reclaim
                was_left_to_us = context.ended_redirect is not None
                if move.is_redirected or was_left_to_us or (rival is not None and rival.connection is None):
                    # Another gateway may have sent under these keys. This answer ends all reclaims.
                    self._ceilings.go_above_target(context, now_ns=now_ns)
        elif context.is_ours:
            # Fill the message IDs that were reserved for the target.
            self._used_message_ids.begin_again(context, now_ns=now_ns)
        self._outbox.report("client-kept", client=context.client, detail=cause.value)
        if rival is not None and (redirect is None or (is_heard and is_there)):
            # The client has not shown yet which gateway it uses.
            self._conflicts.meet(context, rival, now_ns=now_ns)

    def answered_late(self, context: ClientContext, *, now_ns: int) -> None:
        """Handle an answer that arrives after the reclaim timed out. The record proves it to any rival."""
        self._ceilings.go_above_target(context, now_ns=now_ns)
        self._conflicts.end_undecided(context, now_ns=now_ns)
        context.evidence.stayed_ns = None
        # mark: reclaim-answered-late
        self._outbox.report(
            "client-kept", client=context.client, detail="the client confirmed the reclaim late"
        )
