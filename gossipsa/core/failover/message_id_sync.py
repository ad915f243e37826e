"""Resynchronises IKE message IDs between the IKE daemon and a client after a failover or restart.

Each side accepts the other's requests only in the order of their message IDs (RFC 7296 section 2.2). This is
the problem that RFC 6311 addresses, and it takes three forms:

- The client is behind. A restarted IKE daemon continues above all requests of its predecessor. A client that
  missed the last of those still expects it and ignores later ones, until the IKE daemon gives the client up.
  So if a client does not answer the first request after a restart, gossipsa sends a request of its own with
  the lost message ID. A client found without a record may have missed several IDs, which a previous instance
  made the IKE daemon skip. If that client sends to us but still does not answer, it has accepted requests
  from another gateway that also found it, and the IKE daemon must skip those IDs. A record also lacks the
  last skipped IDs if the previous instance died before replicating them.
- The client retransmits its last request. The former owner answered the request and updated the replicas, but
  died before the response arrived. The new owner's IKE daemon has no cached response and does not expect the
  request, so the client would retransmit until it gives up. The IKE daemon is told to accept the request
  again.
- The client is ahead. The former owner died after answering the client, but before updating the replicas. Or
  another gateway answered: one that served the client briefly, or that found a queued request after a stall.
  The IKE daemon then ignores all requests of the client, including rekeys, until the client gives up. But
  with a window size of one, a client sends a request only after the previous one was answered (RFC 7296
  section 2.3), so an authentic request shows which ID to expect. The correction is delayed briefly, in case
  the IKE daemon did answer and its report is in flight. It is also delayed while the IKE daemon awaits a
  response: charon would send a new request with the same message ID, and mistake the old response for the new
  one.
"""

from __future__ import annotations

from gossipsa.core.failover.client_context import ClientContext, IkeWindow
from gossipsa.core.failover.client_contexts import Due
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.used_message_ids import (
    LEFT_OUT_MAX,
    RESERVED,
    UsedMessageIds,
    expected_when_found,
)
from gossipsa.core.model.effects import ExpectRequest, RekeyChild, RekeyUnknownChildren
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.authenticity import is_authentic, is_recent_request
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.rekey_support import refuses_child_rekeys
from gossipsa.ipsec.security_association import IkeSa

_ANSWER_NS = 1_000_000_000
"""A reachable client answers within this time."""
_REKEY_OF_ALL_NS = 3_000_000_000
"""A reachable client answers within this time even while the IKE daemon rekeys all its clients."""
_REPORT_DELAY_NS = 200_000_000
"""The IKE daemon reports its requests and responses to us within this time."""


class MessageIdSync(FailoverComponent):
    """Keeps the message IDs of our clients and the IKE daemon in sync. The state is in `IkeWindow`."""

    def __init__(self, shared: FailoverDependencies, *, used_message_ids: UsedMessageIds) -> None:
        super().__init__(shared)
        self._used_message_ids = used_message_ids
        self._ignored: list[ClientContext] = []
        """Clients with an ignored request, to be corrected at the end of this run of the core."""
        self._deadlines.on(Due.UNANSWERED, self._resend_lost)
        self._deadlines.on(Due.IGNORED, lambda context, _: self._ignored.append(context))

    # Reports from the IKE daemon

    def restoring(self, case: ClientContext, ike_sa: IkeSa) -> None:
        """Track a client being restored in a restarted IKE daemon, whose last request may have been lost."""
        # mark: last-request-may-be-missed
        if ike_sa.message_id_initiator:
            case.track_window(IkeWindow(ike_sa=ike_sa.spis, first_asked=ike_sa.message_id_initiator))

    def found(self, case: ClientContext, *, now_ns: int) -> None:
        """Track a newly reported client if its CHILD_SAs are unknown.

        Such a client predates this instance, and the IKE daemon has sent it a request to rekey them.
        """
        ike_sa = case.ike_sa
        if case.record.state.is_bare and ike_sa.message_id_initiator:
            asked = ike_sa.message_id_initiator - 1
            case.track_window(IkeWindow(ike_sa=ike_sa.spis, first_asked=asked, answered=asked, is_found=True))
            self._deadlines.set(Due.UNANSWERED, case, now_ns + _REKEY_OF_ALL_NS)

    def has(self, case: ClientContext) -> None:
        """Start tracking the window of a client that the IKE daemon has imported from its record."""
        ike_sa, before = case.ike_sa, case.window
        is_found = before is not None and before.is_found
        case.track_window(
            IkeWindow(
                ike_sa=ike_sa.spis,
                first_asked=before.first_asked if before is not None and not is_found else None,
                left_out=before.left_out if before is not None and not is_found else None,
                answered=ike_sa.message_id_initiator,
                expected=ike_sa.message_id_responder,
                is_found=is_found,
            )
        )
        unheard = case.installed.unheard
        case.installed.note_unheard(None)
        if unheard and unheard.spis == ike_sa.spis and unheard.message_id > ike_sa.message_id_responder:
            # Do not lose another retransmission: by now they may be half a minute apart.
            assert case.window is not None
            # mark: request-from-before-the-takeover-expected
            case.window.note_ignored(unheard.message_id)
            self._ignored.append(case)
        # mark: found-client-rekeyed
        if case.whereabouts.taken is None and case.record.state.is_bare:
            self._repeat_rekeys(case)

    def asks(self, case: ClientContext, *, now_ns: int) -> None:
        """Note that the IKE daemon is about to send the client a request, which it will report later."""
        window = case.window
        if window is None and expected_when_found(case) is not None:
            # The previous instance may have known of a request that the client missed.
            window = _begin(case, now_ns)
            # mark: unanswered-request-recovered
            window.await_answer_to(case.ike_sa.message_id_initiator or None)
        if window is not None:
            window.await_ike_daemon(until_ns=now_ns + _REPORT_DELAY_NS)

    def changed(self, case: ClientContext, *, now_ns: int) -> None:
        """Handle the IKE daemon's update of a client, which may show that it has sent a request."""
        if case.installed.found_asking is not None:
            _detect_skipped_ids(case, case.installed.found_asking, now_ns)
        window = case.window
        if window is None:
            return
        ike_sa = case.ike_sa
        if window.is_found and not case.record.state.is_bare:
            window.await_answer_to(None)
        # mark: client-ahead-again
        if window.taken_below(ike_sa.message_id_responder):
            self._repeat_rekeys(case)
        if (
            window.first_asked is not None
            and ike_sa.message_id_initiator > window.first_asked
            and not self._deadlines.has(Due.UNANSWERED, case)
        ):
            self._deadlines.set(Due.UNANSWERED, case, now_ns + _ANSWER_NS)

    def _repeat_rekeys(self, context: ClientContext) -> None:
        """Repeat the rekeys that the IKE daemon postponed when its message IDs were changed.

        It would otherwise resume them only with its next request.
        """
        if context.is_contested:
            return
        client, state = context.client, context.record.state
        if state.is_bare:
            # The client was found without a record, and the postponed rekeys reveal its CHILD_SAs.
            # mark: postponed-rekey-repeated
            self._outbox.do(RekeyUnknownChildren(client=client))
        if refuses_child_rekeys(state.ike_sa):
            return
        for outbound_spi in self._replicator.keys_to_replace(context.record):
            self._outbox.do(RekeyChild(client=client, state=state, outbound_spi=outbound_spi))

    # Messages from the client

    def hear(self, case: ClientContext, header: Header, data: bytes, *, now_ns: int) -> None:
        """Check an IKE message from the client for signs that the message IDs are out of sync."""
        ike_sa, window = case.ike_sa, case.window
        if header.is_response:
            if window and header.message_id >= window.first_unanswered and is_authentic(data, ike_sa):
                self._handle_response(case, window, header.message_id, now_ns)
        elif _is_ignored(case, header.message_id) and is_authentic(data, ike_sa):
            (window or _begin(case, now_ns)).note_ignored(header.message_id)
            if not self._deadlines.has(Due.IGNORED, case):
                self._deadlines.set(Due.IGNORED, case, now_ns + _REPORT_DELAY_NS)
        elif window is not None and window.made_up_ns is not None:
            is_overdue = now_ns >= window.made_up_ns + _ANSWER_NS and not case.is_contested
            # mark: recent-request-overdue
            if is_overdue and is_recent_request(header, data, ike_sa):
                window.note_resent(None)
                self._used_message_ids.leap(case, now_ns=now_ns)

    def hear_from(
        self, case: ClientContext, header: Header, data: bytes, source: Endpoint, *, now_ns: int
    ) -> None:
        """Update the client's address to the source of a recent authentic request (RFC 7296 section 2.23)."""
        if source != case.remote and is_recent_request(header, data, case.ike_sa):
            # mark: client-heard-at-new-address
            case.note_heard_at(source)
            # mark: outstanding-requests-follow-client
            self._used_message_ids.begin_again(case, now_ns=now_ns)

    def _handle_response(
        self, context: ClientContext, window: IkeWindow, message_id: int, now_ns: int
    ) -> None:
        if window.first_asked is not None and message_id >= window.first_asked:
            window.stop_doubting()
            self._deadlines.cancel(Due.UNANSWERED, context)
        if message_id >= window.answered:
            window.note_answer(message_id)
            # The IKE daemon may send its next request immediately.
            window.await_ike_daemon(until_ns=now_ns + _REPORT_DELAY_NS)

    # Corrections

    def _resend_lost(self, context: ClientContext, now_ns: int) -> None:
        window = context.window
        if window is None or window.first_asked is None:
            return
        # mark: found-client-contested
        if (window.is_found and context.is_contested) or (window.left_out is not None and context.in_move):
            # Our request would draw the client back from a gateway that serves it, or is about to.
            self._deadlines.set(Due.UNANSWERED, context, now_ns + _ANSWER_NS)
            return
        if window.is_found:
            asked = context.ike_sa.message_id_initiator - 1
            # mark: skipped-requests-recovered
            lost = range(max(0, asked - LEFT_OUT_MAX), asked)
            window.note_resent(now_ns)
        elif window.left_out is None:
            lost = range(window.first_asked - 1, window.first_asked)
        elif context.behind is None:
            lost = range(window.left_out, window.first_asked)
        else:
            # The skipped IDs are already among the outstanding requests.
            return
        window.stop_doubting()
        if lost:
            # mark: lost-requests-filled
            self._used_message_ids.fill(context, lost, is_first_known=True, now_ns=now_ns)

    def finish(self, *, now_ns: int) -> None:
        """Tell the IKE daemon to expect the requests that it has ignored.

        Call last in a run of the core, when it is known which requests the IKE daemon is about to send.
        """
        ignored, self._ignored = self._ignored, []
        for context in ignored:
            client, window = context.client, context.window
            if window is None or window.ignored is None or not _is_ignored(context, window.ignored):
                continue
            # mark: ignored-request-postponed
            if _may_be_answered(context) or now_ns < window.told_ns:
                self._deadlines.set(Due.IGNORED, context, now_ns + _REPORT_DELAY_NS)
                continue
            is_repeated = window.ignored < context.ike_sa.message_id_responder
            # mark: client-ahead-reported
            self._outbox.report("answer-lost" if is_repeated else "client-ahead", client=client)
            # mark: ignored-request-expected
            self._outbox.do(ExpectRequest(client=client, message_id=window.ignored, is_repeated=is_repeated))


def _begin(context: ClientContext, now_ns: int) -> IkeWindow:
    """Start tracking a client that was in sync so far, allowing time for a pending request's response."""
    window = IkeWindow(
        ike_sa=context.ike_sa.spis,
        answered=context.ike_sa.message_id_initiator,
        expected=expected_when_found(context),
        told_ns=now_ns + _ANSWER_NS,
    )
    context.track_window(window)
    return window


def _detect_skipped_ids(context: ClientContext, by_record: SentRequest, now_ns: int) -> None:
    """Detect message IDs that the previous instance reserved for a switchover, but did not replicate.

    An IKE daemon that is ahead of an adopted record has either sent requests or skipped reserved IDs. After
    skipping, it can have sent at most one request, because the client cannot answer it.
    """
    ahead = context.ike_sa.message_id_initiator - by_record.message_id
    is_same = context.ike_sa.spis == by_record.spis
    if ahead or not is_same:
        context.installed.ike_daemon_moved_on()
    if is_same and ahead in (RESERVED, RESERVED + 1) and context.behind is None and context.in_move is None:
        window = context.window or _begin(context, now_ns)
        if window.first_asked is None:
            # mark: unreplicated-skipped-ids
            window.doubt_skipped(range(by_record.message_id, by_record.message_id + RESERVED))


def _may_be_answered(context: ClientContext) -> bool:
    """True if the IKE daemon awaits a response that can still arrive.

    It keeps sending to a roamed client's old address until it accepts one of the client's requests.
    """
    return context.is_asked and context.remote == context.ike_sa.remote


def _is_ignored(context: ClientContext, message_id: int) -> bool:
    """True for a request that the IKE daemon neither accepts nor has a cached response for."""
    expected, window = context.ike_sa.message_id_responder, context.window
    by_record = window.expected if window is not None else expected_when_found(context)
    # The previous request also counts if its cached response was lost with the former owner.
    return message_id > expected or (message_id == expected - 1 and by_record == expected)
