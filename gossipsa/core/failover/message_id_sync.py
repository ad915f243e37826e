"""An IKE daemon may not be in step with a client that has, or had, another gateway too.

Each side takes the other one's requests in the order of their message IDs (RFC 7296 section 2.2).

- The client may be behind. An IKE daemon that is started anew goes on above all that the former one asked. A
  client that was out of reach when that asked its last question waits for it still, and the new one gives it
  up in the end. So whoever does not answer the first request after a restart is sent one of ours under the
  message ID of the lost one. A client that is found without its record may lack several: an earlier boot of
  ours had the IKE daemon leave them out. If it speaks to us and does not answer even then, it has taken
  requests of another gateway that found it too: the IKE daemon goes on above those. And a record lacks the
  last ones that were left out if that boot died before its replicas heard of them.
- The client may repeat its last request. A gateway that has answered it, and told its replicas so, may die
  before the answer arrives. The taker's IKE daemon neither has that answer nor waits for the request, which
  would come until the client gives up: it has to take it once more.
- The client may be ahead. A gateway that dies after it has answered a client, and before it has told its
  replicas, leaves a record whose message ID lies behind. Or another gateway answers it at any time: one that
  had the client for a moment, or stood still and finds a request that waited for it. The IKE daemon ignores
  all that the client asks from then on, its rekeys too, until the client gives the gateway up. But a client
  whose window is one request sends the next one only when it has had an answer to that before (RFC 7296
  section 2.3): an authentic request says itself what to expect. The IKE daemon may have answered such a
  request, and its word be on the way to us: it gets a moment. Nor is it told anything while it waits for an
  answer of the client: charon would ask anew under the same message ID, and take the old answer for the new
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
"""A client in reach answers within that time."""
_REKEY_OF_ALL_NS = 3_000_000_000
"""The same when the IKE daemon rekeys all its clients at once."""
_ASKING_NS = 200_000_000
"""The IKE daemon tells within that time what it asks a client, and what it has answered."""


class MessageIdSync(FailoverComponent):
    """Brings owned clients and IKE daemon into step: see `IkeWindow`."""

    def __init__(self, shared: FailoverDependencies, *, used_message_ids: UsedMessageIds) -> None:
        super().__init__(shared)
        self._used_message_ids = used_message_ids
        self._ignored: list[ClientContext] = []
        """Those of which the IKE daemon is to be told at the end of this run."""
        self._deadlines.on(Due.UNANSWERED, self._make_up_for_lost)
        self._deadlines.on(Due.IGNORED, lambda case, _: self._ignored.append(case))

    # What the IKE daemon does

    def restoring(self, case: ClientContext, ike_sa: IkeSa) -> None:
        """The IKE daemon, started anew, is given a client. What the one before it asked last may be lost."""
        # mark: last-request-may-be-missed
        if ike_sa.message_id_initiator:
            case.track_window(IkeWindow(ike_sa=ike_sa.spis, first_asked=ike_sa.message_id_initiator))

    def found(self, case: ClientContext, *, now_ns: int) -> None:
        """The IKE daemon tells of a client that is new to us. One without CHILD_SAs that we could know was
        there before us, and is asked to rekey them."""
        ike_sa = case.ike_sa
        if case.record.state.is_bare and ike_sa.message_id_initiator:
            asked = ike_sa.message_id_initiator - 1
            case.track_window(IkeWindow(ike_sa=ike_sa.spis, first_asked=asked, answered=asked, is_found=True))
            self._deadlines.set(Due.UNANSWERED, case, now_ns + _REKEY_OF_ALL_NS)

    def has(self, case: ClientContext) -> None:
        """The IKE daemon has a client from its record."""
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
        # mark: found-client-rekeyed
        if case.whereabouts.taken is None and case.record.state.is_bare:
            self._ask_again(case)

    def asks(self, case: ClientContext, *, now_ns: int) -> None:
        """The IKE daemon is about to ask a client something, and will tell us later."""
        window = case.window
        if window is None and expected_when_found(case) is not None:
            # An earlier boot may have known of a request that the client has missed.
            window = _begin(case, now_ns)
            # mark: unanswered-request-recovered
            window.await_answer_to(case.ike_sa.message_id_initiator or None)
        if window is not None:
            window.await_ike_daemon(until_ns=now_ns + _ASKING_NS)

    def changed(self, case: ClientContext, *, now_ns: int) -> None:
        """The IKE daemon tells of a client: perhaps that it has asked it something."""
        if case.installed.found_asking is not None:
            _doubt_left_out(case, case.installed.found_asking, now_ns)
        window = case.window
        if window is None:
            return
        ike_sa = case.ike_sa
        if window.is_found and not case.record.state.is_bare:
            window.await_answer_to(None)
        # mark: client-ahead-again
        if window.taken_below(ike_sa.message_id_responder):
            self._ask_again(case)
        if (
            window.first_asked is not None
            and ike_sa.message_id_initiator > window.first_asked
            and not self._deadlines.has(Due.UNANSWERED, case)
        ):
            self._deadlines.set(Due.UNANSWERED, case, now_ns + _ANSWER_NS)

    def _ask_again(self, case: ClientContext) -> None:
        """Told a message ID, the IKE daemon put off what it was asking until it has something else to ask."""
        if case.is_contested:
            return
        client, state = case.client, case.record.state
        if state.is_bare:
            # It was found without a record: we learn of its CHILD_SAs by the rekeys that were put off.
            # mark: postponed-rekey-repeated
            self._outbox.do(RekeyUnknownChildren(client=client))
        if refuses_child_rekeys(state.ike_sa):
            return
        for outbound_spi in self._replicator.keys_to_replace(case.record):
            self._outbox.do(RekeyChild(client=client, state=state, outbound_spi=outbound_spi))

    # What the client says

    def hear(self, case: ClientContext, header: Header, data: bytes, *, now_ns: int) -> None:
        """An IKE message of it arrived."""
        ike_sa, window = case.ike_sa, case.window
        if header.is_response:
            if window and header.message_id >= window.first_unanswered and is_authentic(data, ike_sa):
                self._hear_answer(case, window, header.message_id, now_ns)
        elif _is_ignored(case, header.message_id) and is_authentic(data, ike_sa):
            (window or _begin(case, now_ns)).note_ignored(header.message_id)
            if not self._deadlines.has(Due.IGNORED, case):
                self._deadlines.set(Due.IGNORED, case, now_ns + _ASKING_NS)
        elif window is not None and window.made_up_ns is not None:
            is_overdue = now_ns >= window.made_up_ns + _ANSWER_NS and not case.is_contested
            # mark: recent-request-overdue
            if is_overdue and is_recent_request(header, data, ike_sa):
                window.note_resent(None)
                self._used_message_ids.leap(case, now_ns=now_ns)

    def hear_from(
        self, case: ClientContext, header: Header, data: bytes, source: Endpoint, *, now_ns: int
    ) -> None:
        """It is where its requests come from (RFC 7296 section 2.23)."""
        if source != case.remote and is_recent_request(header, data, case.ike_sa):
            # mark: client-heard-at-new-address
            case.note_heard_at(source)
            # mark: outstanding-requests-follow-client
            self._used_message_ids.begin_again(case, now_ns=now_ns)

    def _hear_answer(self, case: ClientContext, window: IkeWindow, message_id: int, now_ns: int) -> None:
        if window.first_asked is not None and message_id >= window.first_asked:
            window.stop_doubting()
            self._deadlines.cancel(Due.UNANSWERED, case)
        if message_id >= window.answered:
            window.note_answer(message_id)
            # It may have asked something more at once.
            window.await_ike_daemon(until_ns=now_ns + _ASKING_NS)

    # What is done about it

    def _make_up_for_lost(self, case: ClientContext, now_ns: int) -> None:
        window = case.window
        if window is None or window.first_asked is None:
            return
        # mark: found-client-contested
        if (window.is_found and case.is_contested) or (window.left_out is not None and case.in_move):
            # It would come back for what we send, from a gateway that serves it, or is about to.
            self._deadlines.set(Due.UNANSWERED, case, now_ns + _ANSWER_NS)
            return
        if window.is_found:
            asked = case.ike_sa.message_id_initiator - 1
            # mark: skipped-requests-recovered
            lost = range(max(0, asked - LEFT_OUT_MAX), asked)
            window.note_resent(now_ns)
        elif window.left_out is None:
            lost = range(window.first_asked - 1, window.first_asked)
        elif case.behind is None:
            lost = range(window.left_out, window.first_asked)
        else:
            # They are among what it is being sent.
            return
        window.stop_doubting()
        if lost:
            # mark: lost-requests-filled
            self._used_message_ids.fill(case, lost, is_first_known=True, now_ns=now_ns)

    def finish(self, *, now_ns: int) -> None:
        """Tells the IKE daemon what it does not expect. Comes last in a run of the core, as we have to know
        what the IKE daemon is about to ask."""
        ignored, self._ignored = self._ignored, []
        for case in ignored:
            client, window = case.client, case.window
            if window is None or window.ignored is None or not _is_ignored(case, window.ignored):
                continue
            # mark: ignored-request-postponed
            if _may_be_answered(case) or now_ns < window.told_ns:
                self._deadlines.set(Due.IGNORED, case, now_ns + _ASKING_NS)
                continue
            is_repeated = window.ignored < case.ike_sa.message_id_responder
            # mark: client-ahead-reported
            self._outbox.report("answer-lost" if is_repeated else "client-ahead", client=client)
            # mark: ignored-request-expected
            self._outbox.do(ExpectRequest(client=client, message_id=window.ignored, is_repeated=is_repeated))


def _begin(case: ClientContext, now_ns: int) -> IkeWindow:
    """Of a client that was in step so far, and answers in a moment if the IKE daemon is asking it."""
    window = IkeWindow(
        ike_sa=case.ike_sa.spis,
        answered=case.ike_sa.message_id_initiator,
        expected=expected_when_found(case),
        told_ns=now_ns + _ANSWER_NS,
    )
    case.track_window(window)
    return window


def _doubt_left_out(case: ClientContext, by_record: SentRequest, now_ns: int) -> None:
    """An IKE daemon that is ahead of an adopted record has asked the client something, or left message IDs
    out for a move. Then it has asked one more at most, which cannot be answered."""
    ahead = case.ike_sa.message_id_initiator - by_record.message_id
    is_same = case.ike_sa.spis == by_record.spis
    if ahead or not is_same:
        case.installed.ike_daemon_moved_on()
    if is_same and ahead in (RESERVED, RESERVED + 1) and case.behind is None and case.in_move is None:
        window = case.window or _begin(case, now_ns)
        if window.first_asked is None:
            # mark: unreplicated-skipped-ids
            window.doubt_skipped(range(by_record.message_id, by_record.message_id + RESERVED))


def _may_be_answered(case: ClientContext) -> bool:
    """True if the IKE daemon waits for an answer that can come. It asks a client that has roamed where that
    is no more, until it takes the client's own requests."""
    return case.is_asked and case.remote == case.ike_sa.remote


def _is_ignored(case: ClientContext, message_id: int) -> bool:
    """True for a request that the IKE daemon does not take, and has no answer to."""
    expected, window = case.ike_sa.message_id_responder, case.window
    by_record = window.expected if window is not None else expected_when_found(case)
    # The last one before it, if the answer was lost with the gateway that gave it.
    return message_id > expected or (message_id == expected - 1 and by_record == expected)
