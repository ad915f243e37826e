"""Follows the IKE daemon's message IDs, and makes it accept a client's request that it ignores.

The IKE daemon ignores a request if another gateway has answered the one before without replicating that. It
also ignores a retransmission whose cached response was lost with the former owner. With a window size of one
(RFC 7296 section 2.3), an authentic request shows which ID to expect, so the IKE daemon is given that ID.

The correction waits while the IKE daemon awaits a response: charon would send a new request with the same
message ID, and mistake the old response for the new one. used_message_ids.py repairs that other direction.

One charon must not answer a request twice. It derives the IVs of counter modes from the message IDs, and
would refuse to encrypt its next message. strongSwan 6 also keeps a pointer to a CHILD_SA that the first
answer has created. Nor can charon be given the ID 0, with which each IKE_SA begins. late_rekeys.py then
answers a liveness check itself, and imports the client again for any other request. It also repeats the
response to a check that gossipsa has answered before the import.
"""

from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.effects import ExpectRequest
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.authenticity import is_authentic, is_recent_request
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.liveness_checks import is_check
from gossipsa.ikev2.rekey_requests import rekey_nonces
from gossipsa.ipsec.security_association import IkeSa
from gossipsa.ipsec.transforms import EncryptionTransform

_ANSWER_NS = 1_000_000_000
"""A reachable client answers within this time."""
_REPORT_DELAY_NS = 200_000_000
"""The IKE daemon reports its requests and responses to us within this time."""


class MessageIdSync(FailoverComponent):
    """Keeps `MessageIds` up to date, and corrects the ID that the IKE daemon expects."""

    def __init__(self, shared: FailoverDependencies, *, used_message_ids: UsedMessageIds) -> None:
        super().__init__(shared)
        self._repair = used_message_ids
        self._ignored: list[ClientContext] = []
        """Clients with an ignored request, to be corrected at the end of this run of the core."""
        self._deadlines.on(Due.IGNORED, lambda context, _: self._ignored.append(context))

    # Reports from the IKE daemon

    def restoring(self, context: ClientContext, ike_sa: IkeSa) -> None:
        """Watch a client that a restarted IKE daemon continues above its predecessor's last request."""
        # mark: last-request-may-be-missed
        context.watch_message_ids().passed = ike_sa.message_id_initiator
        context.watch_message_ids().is_restored = True
        context.watch_message_ids().first_answered = ike_sa.message_id_responder

    def found(self, context: ClientContext, *, now_ns: int) -> None:
        """Watch a new client that predates this instance: the IKE daemon rekeys its unknown CHILD_SAs."""
        if context.record.state.is_bare and context.ike_sa.message_id_initiator:
            # mark: skipped-requests-recovered
            context.watch_message_ids()
            if not context.record.state.lacks_keys:
                self.asks(context, now_ns=now_ns)

    def has(self, context: ClientContext, *, now_ns: int) -> None:
        """Note that the IKE daemon was given message IDs, and therefore has no cached response."""
        ids, expected = context.watch_message_ids(), context.ike_sa.message_id_responder
        ids.uncached, ids.is_erased = expected - 1, expected > ids.first_answered
        unheard, context.installed.unheard = context.installed.unheard, None
        if unheard and unheard.spis == ids.spis and unheard.message_id > expected:
            # Do not lose another retransmission: by now they may be half a minute apart.
            # mark: request-from-before-the-takeover-expected
            ids.ignored = unheard.message_id
            self._ignored.append(context)
        if context.record.state.lacks_keys and ids.has_gap:
            # The client may be asleep.
            ids.owes_rekey = True
            return
        # mark: adopted-client-rekeyed
        if context.evidence.taken is None and context.record.state.is_bare and not ids.has_leapt:
            self._repair.repeat_rekeys(context, (), now_ns=now_ns)

    def asks(self, context: ClientContext, *, now_ns: int) -> None:
        """Note that the IKE daemon is about to send the client a request, which it will report later."""
        if (ids := context.window) is not None:
            ids.quiet_ns = now_ns + _REPORT_DELAY_NS
            if not ids.is_certain and ids.position == ids.reported > ids.passed:
                # The request may have to wait behind one from before this instance.
                # mark: unanswered-request-recovered
                ids.position -= 1
                self._repair.review(context, now_ns=now_ns)

    def changed(self, context: ClientContext, *, now_ns: int) -> None:
        """Handle the IKE daemon's update of a client, which may show a request of either side."""
        if (ids := context.window) is not None:
            expected = context.ike_sa.message_id_responder
            ids.follow(context.ike_sa.message_id_initiator)
            if ids.crossed == expected - 1:
                ids.uncached, ids.is_erased, ids.crossed = ids.crossed, True, None
            if ids.uncached != expected - 1:
                ids.uncached = None
                # mark: client-ahead-again
                if ids.ignored is not None and ids.ignored < expected:
                    ids.ignored = None
                    ids.request = b""
                    self._repair.rekey_after_request(context, now_ns=now_ns)
        if context.ike_window is not None:
            # After an IKE_SA rekey, this forgets the old one.
            context.ike_window = ids
            self._repair.review(context, now_ns=now_ns)

    def check_answered(self, context: ClientContext, message_id: int, response: bytes = b"") -> None:
        """Note a liveness check for which only gossipsa can repeat the response."""
        ids = context.watch_message_ids()
        ids.uncached = ids.answered = message_id
        ids.response = response or ids.response

    # Messages from the client

    def hear(self, context: ClientContext, header: Header, data: bytes, *, now_ns: int) -> None:
        """Check a request from the client for signs that the message IDs are out of sync."""
        if header.is_response:
            return
        if _repeats_inherited_check(context, header, data):
            self.check_answered(context, header.message_id)
        if _is_ignored(context, header.message_id) and is_authentic(data, context.ike_sa):
            if context.window is None:
                # The IKE daemon may be waiting for a response.
                context.watch_message_ids().quiet_ns = now_ns + _ANSWER_NS
            ids = context.watch_message_ids()
            ids.ignored, ids.undelivered_spi = header.message_id, _undelivered_spi(context.record, data)
            ids.request = data
            if not self._deadlines.has(Due.IGNORED, context):
                self._deadlines.set(Due.IGNORED, context, now_ns + _REPORT_DELAY_NS)
        if context.window is not None:
            context.window.heard = header.message_id
        if context.is_put_off:
            # The client has had no request that it could have ignored.
            return
        if (
            context.window
            and not context.window.is_in_sync
            and is_recent_request(header, data, context.ike_sa)
        ):
            self._repair.leap(context, now_ns=now_ns)

    def hear_from(
        self, context: ClientContext, header: Header, data: bytes, source: Endpoint, *, now_ns: int
    ) -> None:
        """Update the client's address to the source of a recent authentic request (RFC 7296 section 2.23)."""
        if source != context.remote and is_recent_request(header, data, context.ike_sa):
            # mark: client-heard-at-new-address
            context.note_heard_at(source)
            # mark: outstanding-requests-follow-client
            self._repair.begin_again(context, now_ns=now_ns)

    def finish(self, *, now_ns: int) -> None:
        """Tell the IKE daemon to expect the requests that it has ignored.

        Call last in a run of the core, when it is known which requests the IKE daemon is about to send.
        """
        ignored, self._ignored = self._ignored, []
        for context in ignored:
            client, ids = context.client, context.window
            if ids is None or ids.ignored is None or not _is_ignored(context, ids.ignored):
                continue
            # The IKE daemon sends to a roamed client's old address, so that no response can arrive.
            may_be_answered = context.is_asked and context.remote == context.ike_sa.remote
            # A response may be followed by the IKE daemon's next request.
            # mark: ignored-request-postponed
            if may_be_answered or now_ns < max(ids.quiet_ns, ids.since_ns + _REPORT_DELAY_NS):
                self._deadlines.set(Due.IGNORED, context, now_ns + _REPORT_DELAY_NS)
                continue
            is_repeated = ids.ignored < context.ike_sa.message_id_responder
            is_unsafe = ids.is_erased and (ids.undelivered_spi or _counts_ivs(context.ike_sa))
            if is_repeated and (is_unsafe or ids.ignored in (0, ids.answered)):
                self._deadlines.set(Due.ERASED, context, now_ns)
                continue
            ids.first_answered = min(ids.first_answered, ids.ignored)
            # Without a record, a request from before this instance is not known.
            may_be_asked = context.is_asked or (context.record.awaits_keys and not ids.is_certain)
            # The client may have answered another holder of the address instead.
            may_be_asked |= ids.passed < ids.reported < ids.position
            if may_be_asked and _counts_ivs(context.ike_sa):
                # The aborted request would be encrypted again under the same ID.
                self._repair.suspend(context, now_ns=now_ns)
            # mark: client-ahead-reported
            self._outbox.report("answer-lost" if is_repeated else "client-ahead", client=client)
            # mark: ignored-request-expected
            self._outbox.do(
                ExpectRequest(
                    client=client,
                    message_id=ids.ignored,
                    is_repeated=is_repeated,
                    undelivered_spi=ids.undelivered_spi,
                )
            )


def _counts_ivs(ike_sa: IkeSa) -> bool:
    return ike_sa.encryption != EncryptionTransform.AES_CBC


def _undelivered_spi(record: ClientRecord, request: bytes) -> int:
    """Return the inbound SPI of the unused CHILD_SA that an authentic request has created before, or 0."""
    nonces = rekey_nonces(request, record.state.ike_sa)
    for child in record.state.children:
        counters = record.counters_of(child.outbound_spi)
        if child.nonce_i in nonces and not (counters and counters.received):
            return child.inbound_spi
    return 0


def _repeats_inherited_check(context: ClientContext, header: Header, data: bytes) -> bool:
    """True for a retransmitted liveness check that a former owner or instance may have answered.

    Only the previous instance knew whether the IKE daemon has that response. A second one does no harm.
    """
    ids, ike_sa = context.window, context.ike_sa
    if ids is None or context.installed.adopted_ns is None or not context.record.former_owners:
        return False
    is_repeated = header.message_id == ids.heard == ike_sa.message_id_responder - 1
    return is_repeated and is_check(data, ike_sa)


def _is_ignored(context: ClientContext, message_id: int) -> bool:
    """True for a request that the IKE daemon neither accepts nor has a cached response for."""
    expected, ids = context.ike_sa.message_id_responder, context.window
    return message_id > expected or (ids is not None and message_id == ids.uncached == expected - 1)
