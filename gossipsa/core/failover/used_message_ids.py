"""Keeps our IKE daemon from reusing the message IDs of requests that gossipsa itself sent to a client.

A redirected client accepts the request that it expects, and then the next one if that was also sent. Only its
responses show which it accepted, and it ignores new requests with those IDs. The IKE daemon must also never
receive a response with the ID of its own next request, because charon then deletes the IKE_SA. So the IKE
daemon skips all IDs that gossipsa has used, and gossipsa keeps sending the outstanding requests until the
client has caught up.

A client may sleep for a long time, during which its owner may die or restart. The record therefore stores the
first outstanding message ID.
"""

from __future__ import annotations

from collections.abc import Sequence

from gossipsa.core.failover.client_context import ClientContext, IkeWindow, OutstandingRequests
from gossipsa.core.failover.client_contexts import Due
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.redirect import Redirect
from gossipsa.core.model.effects import ActivateClient
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.errors import CallerError
from gossipsa.ikev2.header import Header

RESERVED = 2
"""Message IDs reserved for a switchover's target: one that we may just have used, and the next."""
LEFT_OUT_MAX = 8
"""The most message IDs that a previous instance may have skipped, or another gateway may have used."""
_SKIP_DELAY_NS = 500_000_000
"""Our IKE daemon applies an instruction to skip message IDs within this time."""


class UsedMessageIds(FailoverComponent):
    """Keeps the message IDs of the IKE daemon and our clients in sync after redirects."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._deadlines.on(Due.UNTAKEN, self.send)

    def skip(self, case: ClientContext, redirect: Redirect) -> bool:
        """Make our IKE daemon skip a redirect's message IDs. Returns False if that is not necessary."""
        ike_sa, message_id = case.ike_sa, redirect.end_message_id
        if ike_sa.message_id_initiator >= message_id:
            return False
        # mark: reclaim-skips-new-ike-sa
        if ike_sa.spis != redirect.spis:
            # The IKE_SA has been rekeyed, and the new one counts from 0.
            return False
        self._tell(case, redirect)
        return True

    def _tell(self, context: ClientContext, redirect: Redirect) -> None:
        message_id = redirect.end_message_id
        # Update the record too: an IKE daemon that is down now will restore the client from it.
        state = context.record.state.with_message_ids(
            initiator=message_id, responder=context.ike_sa.message_id_responder
        )
        self._replicator.change(context.client, state)
        self._note(context, redirect)
        self._outbox.do(
            ActivateClient(
                client=context.client,
                epoch=context.record.epoch,
                state=state,
                message_id_initiator=message_id,
                stays_blocked=bool(context.installed.unusable),
            )
        )

    def reserve(self, case: ClientContext) -> Redirect | None:
        """Make our IKE daemon skip the message IDs with which a switchover's target will redirect the client.

        This is needed because a client that answers without moving sends its response to us. The target finds
        the IDs in the record's `first_untaken`.

        Returns:
            The exchange that later brings the client past those IDs; None if the client has no usable keys.
        """
        earlier = self.resume(case)
        left = earlier.message_ids_left() if earlier is not None else range(0)
        known = case.ike_sa.message_id_initiator
        first = left.start if left else known
        redirect = self.stay_here(case, (first,), earlier)
        if redirect is not None:
            # If our IKE daemon has sent a request above the outstanding ones, it resends it above ours.
            # mark: outstanding-requests-offered-again
            redirect.lead_to(max(known + (known > left.stop), first + RESERVED))
            self.skip(case, redirect)
        return redirect

    def catch_up(
        self,
        case: ClientContext,
        redirect: Redirect,
        *,
        was_called: bool = True,
        is_told: bool = True,
        now_ns: int,
    ) -> None:
        """After a redirect has ended, keep sending its outstanding requests until the client accepts them.

        Args:
            was_called: False if no other gateway can have redirected the client.
            is_told: False if our IKE daemon has not skipped the used message IDs yet.
        """
        case.track_outstanding(
            OutstandingRequests(redirect, was_called, told_ns=0 if is_told else now_ns + _SKIP_DELAY_NS)
        )
        self._note(case, redirect)
        self.send(case, now_ns)

    def recover(self, case: ClientContext, *, now_ns: int) -> None:
        """Resume sending the outstanding requests that an adopted client's record lists."""
        ike_sa, first = case.ike_sa, case.record.first_untaken
        known = ike_sa.message_id_initiator
        if first is None or first.spis != ike_sa.spis or first.message_id >= known:
            return
        # mark: new-instance-skips-message-ids
        if known > first.message_id + RESERVED:
            # The last ID may belong to a request of the IKE daemon, which must not receive the response to
            # one of ours. If it does not, the IKE daemon's next request goes unanswered, and the gap is
            # filled then.
            case.track_window(
                IkeWindow(
                    ike_sa=ike_sa.spis, first_asked=known, answered=known, expected=expected_when_found(case)
                )
            )
            self.fill(case, range(first.message_id, known - 1), now_ns=now_ns)
        elif (redirect := self.stay_here(case, (first.message_id,), was_called=True)) is not None:
            # First give the IKE daemon time to report any request that it has sent above these IDs.
            # mark: untaken-requests-resent
            redirect.lead_to(known)
            case.track_outstanding(
                OutstandingRequests(
                    redirect, was_called=True, told_ns=now_ns + _SKIP_DELAY_NS, is_untold=True
                )
            )
            self.send(case, now_ns)

    def fill(
        self, case: ClientContext, message_ids: range, *, is_first_known: bool = False, now_ns: int
    ) -> None:
        """Send requests of our own with message IDs that the client may still be waiting for.

        Args:
            is_first_known: the client is known to have accepted all lower IDs.
        """
        if case.behind is not None and case.behind.redirect.spis == case.ike_sa.spis:
            case.behind.redirect.lead_to(message_ids.stop)
            return
        redirect = self.stay_here(case, message_ids[:1], was_called=True)
        if redirect is not None:
            redirect.lead_to(message_ids.stop)
            if is_first_known:
                redirect.next_message_id = message_ids.start
            self.catch_up(case, redirect, now_ns=now_ns)

    def leap(self, case: ClientContext, *, now_ns: int) -> None:
        """Advance both the IKE daemon and a client that may expect a higher ID than the IKE daemon uses."""
        known = case.ike_sa.message_id_initiator
        redirect = self.resume(case) or self.stay_here(case, (known,), was_called=True)
        if redirect is not None:
            redirect.lead_to(known + LEFT_OUT_MAX)
            self.skip(case, redirect)
            self.catch_up(case, redirect, is_told=False, now_ns=now_ns)

    def stay_here(
        self,
        case: ClientContext,
        message_ids: Sequence[int],
        earlier: Redirect | None = None,
        *,
        was_called: bool = False,
    ) -> Redirect | None:
        """Build a redirect to the client's current gateway address; None if the client has no usable keys.

        Args:
            message_ids: the IDs that the client may expect, the most likely first.
            was_called: another gateway may have the client and its service address, so probe the path first.
        """
        record = case.record
        local = record.state.ike_sa.local
        try:
            return Redirect(
                record.state,
                local=local,
                settings=self._settings,
                entropy=self._entropy,
                message_ids=message_ids,
                further_addresses=self._advertised_addresses.besides(local.address, record),
                is_at_local=True,
                is_service_address=self._advertised_addresses.is_service_address(local.address),
                may_have_left=was_called,
                earlier=earlier,
                paths=self._advertised_addresses.paths_from(local.address) if was_called else None,
                lost_max=_lost_max(case),
            )
        except CallerError as error:
            self._outbox.report("record-unusable", client=record.client, detail=str(error))
            return None

    def resume(self, case: ClientContext) -> Redirect | None:
        """Stop retransmitting, and return the redirect with outstanding requests on the current IKE_SA."""
        self._deadlines.cancel(Due.UNTAKEN, case)
        behind = case.take_outstanding()
        return behind.redirect if behind is not None and behind.redirect.spis == case.ike_sa.spis else None

    def ike_received(self, case: ClientContext, header: Header, data: bytes, *, now_ns: int) -> bool:
        """Handle a possible response to an outstanding request. True if it confirms a reclaim late."""
        behind = case.behind
        if behind is None or not header.is_response:
            return False
        redirect = behind.redirect
        expected, was_answered = redirect.next_message_id, redirect.answered_message_id is not None
        is_answer = redirect.hear(data)
        if is_answer and redirect.answered is not None:
            # Note each confirmation: the client may have followed another gateway between two of ours.
            self._replicator.note_obeyed(case.client, redirect.answered)
        if redirect.next_message_id > expected:
            self.begin_again(case, now_ns=now_ns)
        return is_answer and not was_answered and behind.was_called

    def begin_again(self, case: ClientContext, *, now_ns: int) -> None:
        """Restart the retransmission schedule, because the client is reachable or has a new address."""
        if case.behind is not None:
            case.behind.restart_sendings()
            self.send(case, now_ns)

    def send(self, case: ClientContext, now_ns: int) -> None:
        """Send the client its outstanding requests, if any, and schedule their retransmission."""
        behind = case.behind
        if behind is None:
            return
        redirect, ike_sa = behind.redirect, case.ike_sa
        if behind.is_untold and now_ns >= behind.told_ns:
            behind.ike_daemon_checked()
            if ike_sa.spis == redirect.spis and ike_sa.message_id_initiator <= redirect.end_message_id:
                self._tell(case, redirect)
                # mark: ike-daemon-told-of-skipped-ids
                behind.pause(until_ns=now_ns + _SKIP_DELAY_NS)
        # mark: request-waits-for-ike-daemon
        if now_ns < behind.told_ns:
            self._deadlines.set(Due.UNTAKEN, case, behind.told_ns)
            return
        redirect.remote = case.remote
        requests = redirect.requests_left()
        if not requests or ike_sa.spis != redirect.spis:
            self.resume(case)
            self._note(case, None)
            return
        # mark: reclaim-sends-path-probes
        tests = redirect.way_tests()
        for effect in redirect.as_effects(requests if tests is None else tests):
            self._outbox.do(effect)
        # A silent client is retried at long intervals for as long as we own it.
        waits_ns = self._settings.redirect_retransmit_ns
        wait_ns = (
            waits_ns[behind.sendings] if behind.sendings < len(waits_ns) else self._settings.hold_retry_ns
        )
        behind.count_sending()
        self._deadlines.set(Due.UNTAKEN, case, now_ns + wait_ns)

    def _note(self, context: ClientContext, redirect: Redirect | None) -> None:
        """Record the first outstanding message ID. A reclaim or switchover may have its own exchange."""
        move = context.in_move
        other = None if move is None else move.redirect or move.reserved
        exchanges = [] if redirect is None else [redirect]
        if other is not None and other is not redirect and other.spis == context.ike_sa.spis:
            # mark: outstanding-ids-of-reclaim-kept
            exchanges.append(other)
        firsts = (
            SentRequest(spis=each.spis, message_id=left.start)
            for each in exchanges
            if (left := each.message_ids_left())
        )
        first = min(firsts, key=lambda request: request.message_id, default=None)
        self._replicator.note_untaken(context.client, first)


def _lost_max(context: ClientContext) -> int:
    """How many requests before the first known message ID the client may have missed."""
    if context.record.awaits_keys:
        # Until a found client answers its rekey, we cannot know what the previous instance skipped.
        return LEFT_OUT_MAX
    # The previous instance may have died before replicating the IDs that it skipped.
    # mark: skipped-ids-after-second-restart
    return 1 if context.installed.found_ns is None else RESERVED + 1


def expected_when_found(case: ClientContext) -> int | None:
    """An upper bound for the previous instance's `IkeWindow.expected`, if the client was adopted."""
    found = case.installed.found_expecting
    return found.message_id if found is not None and found.spis == case.ike_sa.spis else None
