"""Sends the DELETE of a terminated session until the client answers, as the IKE daemon would have.

The IKE daemon cannot do that for a client that has moved, has no owner, or expects another message ID. The
session has ended already, so this only spares the client a dead tunnel.
"""

import msgspec
from msgspec.structs import replace

from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.redirect import with_endpoints
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.end_table import ENDS_MAX
from gossipsa.core.model.ends import DelegateDelete
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.timers import Timers
from gossipsa.errors import CallerError
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.authenticity import is_authentic
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.reconnect import delete_requests
from gossipsa.ipsec.security_association import MESSAGE_ID_MAX, IkeSa, IkeSpis

_MS = 1_000_000
_FIRST_NS = 300 * _MS
"""Most clients have by then answered the IKE daemon's own DELETE."""
_RETRANSMIT_NS = 4_000 * _MS
_LASTS_NS = 165_000 * _MS
"""charon gives a request up after this time."""
_PACE_NS = 10 * _MS
_SPREAD, _IDS_MAX = 3, 32
"""How far the message ID that the client expects may be from the record's, and how many IDs are tried."""


class _DeleteRequest(msgspec.Struct, gc=False):
    record: ClientRecord
    ike_sa: IkeSa
    message_ids: range
    until_ns: int
    first_delete: int
    """From this message ID on, all requests were DELETEs."""
    is_answered: bool = False
    is_sending: bool = False
    """True from a DELETE until the address's next holder has been told to continue."""


class DeleteRequests(FailoverComponent):
    """The terminated sessions whose clients have not answered a DELETE."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._ended = shared.ended
        self._requests: dict[IkeSpis, _DeleteRequest] = {}
        self._due: Timers[IkeSpis] = Timers()
        self._paced_ns = 0

    def begin(self, record: ClientRecord, *, may_be_ahead: bool, is_sent: bool = False, now_ns: int) -> None:
        """Call before the record is dropped. A replica sends only if the client's address comes here.

        Args:
            may_be_ahead: try IDs above the record's. They also reach another owner's client.
            is_sent: the IKE daemon's last request was the DELETE.
        """
        ike_sa, untaken, addresses = record.state.ike_sa, record.first_untaken, self._advertised_addresses
        if (context := self._contexts.ours(record.client)) is not None:
            ike_sa = replace(ike_sa, remote=context.remote)
        elif not addresses.is_service_address(ike_sa.local.address):
            own = addresses.serving(record, ike_sa.remote)
            if own is None or not self._contexts.is_being_taken(record.client):
                return
            ike_sa = replace(ike_sa, local=Endpoint(own, ike_sa.local.port))
        first = last = ike_sa.message_id_initiator
        if untaken is not None and untaken.spis == ike_sa.spis:
            first = untaken.message_id
        ids = range(max(0, first - _SPREAD), min(last + _SPREAD * may_be_ahead, MESSAGE_ID_MAX) + 1)
        if ike_sa.spis not in self._requests and len(self._requests) < ENDS_MAX:
            self._requests[ike_sa.spis] = _DeleteRequest(
                record,
                ike_sa,
                ids[:_IDS_MAX],
                now_ns + _LASTS_NS,
                last - is_sent if context else ids.stop,
            )
            self._due.set(ike_sa.spis, now_ns + _FIRST_NS)

    def ike_received(self, header: Header, data: bytes, source: Endpoint) -> None:
        """Stop on the client's response. Its request shows where it is now."""
        request = self._requests.get(IkeSpis(header.spi_i, header.spi_r)) if self._requests else None
        if request is not None and is_authentic(data, request.ike_sa):
            request.ike_sa = replace(request.ike_sa, remote=source)
            if header.is_response:
                # If it may belong to an earlier request, one more round follows.
                request.is_answered |= header.message_id >= request.first_delete
                request.until_ns = 0

    def next_deadline_ns(self) -> int | None:
        due_ns = self._due.next_deadline_ns()
        return None if due_ns is None else max(due_ns, self._paced_ns)

    def tick(self, *, now_ns: int) -> None:
        for spis in self._due.pop_due(now_ns, at_most=1) if now_ns >= self._paced_ns else ():
            request, self._paced_ns = self._requests.pop(spis), now_ns + _PACE_NS
            if request.is_answered or self._ended.get(request.record.client) is None:
                continue
            try:
                self._send(request, now_ns)
            except CallerError as error:
                self._outbox.report("record-unusable", client=request.record.client, detail=str(error))
                continue
            if now_ns < request.until_ns:
                self._requests[spis] = request
                self._due.set(spis, now_ns + _RETRANSMIT_NS)

    def _send(self, request: _DeleteRequest, now_ns: int) -> None:
        ike_sa, addresses = request.ike_sa, self._advertised_addresses
        address = ike_sa.local.address
        is_here = addresses.is_ours(address)
        if is_here and not self._isolation.was_cut_off(now_ns=now_ns):
            request.is_sending = True
            for _, data in delete_requests(ike_sa, request.message_ids, self._entropy):
                self._outbox.do(SendIke(source=ike_sa.local, destination=ike_sa.remote, data=data))
        elif request.is_sending and not is_here:
            self._delegate(request)

    def _delegate(self, request: _DeleteRequest) -> None:
        """The address's new holder may never have had the record, or may have restarted since."""
        record, ike_sa = request.record, request.ike_sa
        holder = self._advertised_addresses.other_holder(ike_sa.local.address)
        end = self._ended.get(record.client)
        if end is not None and holder:
            request.is_sending = False
            state = with_endpoints(record.state, local=ike_sa.local, remote=ike_sa.remote)
            self._outbox.send(holder.gateway, DelegateDelete(end=end, record=replace(record, state=state)))
