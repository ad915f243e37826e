"""Our IKE daemon must not meet the message IDs of requests that gossipsa itself sent a client.

A client that is told to move takes the request that it expects, and then the next one, if that was sent too.
What it took is known only when it answers, and it ignores whatever it is asked under a message ID that it has
taken. Nor may the IKE daemon hear an answer to the message ID of its own next request: charon gives an IKE_SA
up for that. So it goes on above all that was sent; and the client is sent the rest until it is there too.

A client may sleep for long, and its owner may die meanwhile, or gossipsa begin anew there: the record says
from where on.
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
"""Message IDs for another gateway: one that the client may just have taken from us, and the next one."""
LEFT_OUT_MAX = 8
"""Message IDs that an earlier boot of ours may have had the IKE daemon leave out, or another gateway used."""
_TELLING_NS = 500_000_000
"""Our IKE daemon hears within that time which message IDs to leave out."""


class UsedMessageIds(FailoverComponent):
    """Keeps IKE daemon and owned clients in step after redirects."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._deadlines.on(Due.UNTAKEN, self.send)

    def skip(self, case: ClientContext, redirect: Redirect) -> bool:
        """Has our IKE daemon go on above the message IDs of a redirect. False if it is there already."""
        ike_sa, message_id = case.ike_sa, redirect.end_message_id
        if ike_sa.message_id_initiator >= message_id:
            return False
        # mark: reclaim-skips-new-ike-sa
        if ike_sa.spis != redirect.spis:
            # The client has rekeyed since: the new IKE_SA counts from 0.
            return False
        self._tell(case, redirect)
        return True

    def _tell(self, case: ClientContext, redirect: Redirect) -> None:
        message_id = redirect.end_message_id
        # Noted here too: an IKE daemon that is away now gets the client back by its record.
        state = case.record.state.with_message_ids(
            initiator=message_id, responder=case.ike_sa.message_id_responder
        )
        self._replicator.change(case.client, state)
        self._note(case, redirect)
        self._outbox.do(
            ActivateClient(
                client=case.client,
                epoch=case.record.epoch,
                state=state,
                message_id_initiator=message_id,
                stays_blocked=bool(case.installed.unusable),
            )
        )

    def reserve(self, case: ClientContext) -> Redirect | None:
        """Has our IKE daemon leave out the message IDs that another gateway is to call the client with.

        A client that answers without moving answers us. The record tells which: its first untaken ones.

        Returns:
            The exchange by which the client gets over them in the end; None if it has no usable keys.
        """
        earlier = self.resume(case)
        left = earlier.message_ids_left() if earlier is not None else range(0)
        known = case.ike_sa.message_id_initiator
        first = left.start if left else known
        redirect = self.stay_here(case, (first,), earlier)
        if redirect is not None:
            # What our IKE daemon has asked above those that are left, it asks anew above ours.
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
        """No redirect is under way any more: the client is to take all requests that it was sent.

        Args:
            was_called: False if nobody can have called it away.
            is_told: False if our IKE daemon is yet to hear which message IDs are used.
        """
        case.track_outstanding(
            OutstandingRequests(redirect, was_called, told_ns=0 if is_told else now_ns + _TELLING_NS)
        )
        self._note(case, redirect)
        self.send(case, now_ns)

    def recover(self, case: ClientContext, *, now_ns: int) -> None:
        """A client was found again after a start of ours: goes on with what its record says."""
        ike_sa, first = case.ike_sa, case.record.first_untaken
        known = ike_sa.message_id_initiator
        if first is None or first.spis != ike_sa.spis or first.message_id >= known:
            return
        # mark: new-instance-skips-message-ids
        if known > first.message_id + RESERVED:
            # The last one may be a request of the IKE daemon's own, which must not hear the answer to one of
            # ours. If it is not, the next one of the IKE daemon goes unanswered, and it is made up for then.
            case.track_window(
                IkeWindow(
                    ike_sa=ike_sa.spis, first_asked=known, answered=known, expected=expected_when_found(case)
                )
            )
            self.fill(case, range(first.message_id, known - 1), now_ns=now_ns)
        elif (redirect := self.stay_here(case, (first.message_id,), was_called=True)) is not None:
            # First the IKE daemon gets the time to say that it has asked something above these.
            # mark: untaken-requests-resent
            redirect.lead_to(known)
            case.track_outstanding(
                OutstandingRequests(redirect, was_called=True, told_ns=now_ns + _TELLING_NS, is_untold=True)
            )
            self.send(case, now_ns)

    def fill(
        self, case: ClientContext, message_ids: range, *, is_first_known: bool = False, now_ns: int
    ) -> None:
        """A client may wait for requests with these message IDs: it gets some of ours.

        Args:
            is_first_known: it has taken all before these.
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
        """A client may expect a later request than our IKE daemon asks: both go on above that."""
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
        """Tells a client that its gateway is where it is; None if it has no usable keys.

        Args:
            message_ids: which the client may expect, the likeliest first.
            was_called: another gateway may have it, and its address too.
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
                earlier=earlier,
                paths=self._advertised_addresses.paths_from(local.address) if was_called else None,
                lost_max=_lost_max(case),
            )
        except CallerError as error:
            self._outbox.report("record-unusable", client=record.client, detail=str(error))
            return None

    def resume(self, case: ClientContext) -> Redirect | None:
        """The redirect that a client is behind with on its IKE_SA, if any: the caller goes on with it."""
        self._deadlines.cancel(Due.UNTAKEN, case)
        behind = case.take_outstanding()
        return behind.redirect if behind is not None and behind.redirect.spis == case.ike_sa.spis else None

    def ike_received(self, case: ClientContext, header: Header, data: bytes, *, now_ns: int) -> bool:
        """Perhaps an answer of a client that is behind. True if it was called back in vain, and has heard
        that after all."""
        behind = case.behind
        if behind is None or not header.is_response:
            return False
        redirect = behind.redirect
        expected, was_answered = redirect.next_message_id, redirect.answered_message_id is not None
        is_answer = redirect.hear(data)
        if is_answer and redirect.answered is not None:
            # It may have obeyed somebody else between two requests of ours.
            self._replicator.note_obeyed(case.client, redirect.answered)
        if redirect.next_message_id > expected:
            self.begin_again(case, now_ns=now_ns)
        return is_answer and not was_answered and behind.was_called

    def begin_again(self, case: ClientContext, *, now_ns: int) -> None:
        """A client is in reach, or is heard elsewhere: it is asked as often as at first."""
        if case.behind is not None:
            case.behind.restart_sendings()
            self.send(case, now_ns)

    def send(self, case: ClientContext, now_ns: int) -> None:
        """What a client has yet to take, if anything."""
        behind = case.behind
        if behind is None:
            return
        redirect, ike_sa = behind.redirect, case.ike_sa
        if behind.is_untold and now_ns >= behind.told_ns:
            behind.ike_daemon_checked()
            if ike_sa.spis == redirect.spis and ike_sa.message_id_initiator <= redirect.end_message_id:
                self._tell(case, redirect)
                # mark: ike-daemon-told-of-skipped-ids
                behind.pause(until_ns=now_ns + _TELLING_NS)
        # mark: request-waits-for-ike-daemon
        if now_ns < behind.told_ns:
            self._deadlines.set(Due.UNTAKEN, case, behind.told_ns)
            return
        redirect.remote = case.remote
        requests = redirect.requests_left()
        if not requests or ike_sa.spis != redirect.spis:
            self.resume(case)
            self._replicator.note_untaken(case.client, None)
            return
        # mark: reclaim-sends-path-probes
        tests = redirect.way_tests()
        for effect in redirect.as_effects(requests if tests is None else tests):
            self._outbox.do(effect)
        # One that keeps silent is asked again, if seldom, as long as it is ours.
        waits_ns = self._settings.redirect_retransmit_ns
        wait_ns = (
            waits_ns[behind.sendings] if behind.sendings < len(waits_ns) else self._settings.hold_retry_ns
        )
        behind.count_sending()
        self._deadlines.set(Due.UNTAKEN, case, now_ns + wait_ns)

    def _note(self, case: ClientContext, redirect: Redirect) -> None:
        left = redirect.message_ids_left()
        first = SentRequest(spis=redirect.spis, message_id=left.start) if left else None
        self._replicator.note_untaken(case.client, first)


def _lost_max(case: ClientContext) -> int:
    """So many requests before the first one that we know of may never have reached the client."""
    record = case.record
    if record.state.is_bare and record.found_ike_sa == case.ike_sa.spis:
        # Until a found client has answered its rekey, nobody knows what an earlier boot left out.
        return LEFT_OUT_MAX
    # An earlier boot may have died before its replicas heard what it had left out.
    # mark: skipped-ids-after-second-restart
    return 1 if case.installed.found_ns is None else RESERVED + 1


def expected_when_found(case: ClientContext) -> int | None:
    """`IkeWindow.expected` of an earlier boot of ours, at most."""
    found = case.installed.found_expecting
    return found.message_id if found is not None and found.spis == case.ike_sa.spis else None
