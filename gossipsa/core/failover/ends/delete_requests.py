"""Sends the DELETE of a terminated session until the client answers, as the IKE daemon would have.

The IKE daemon cannot do that for a client that has moved, has no owner, or expects another message ID. The
session has ended already, so this only spares the client a dead tunnel.
"""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.redirect import with_endpoints
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.end_table import ENDS_MAX
from gossipsa.core.model.ends import HandOverEnd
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


class _Farewell(msgspec.Struct, gc=False):
    record: ClientRecord
    ike_sa: IkeSa
    message_ids: range
    until_ns: int
    first_delete: int
    """From this message ID on, all requests were DELETEs."""
    is_answered: bool = False
    is_sending: bool = False
    """True from a DELETE until the address's next holder has been told to continue."""


class Farewells(FailoverComponent):
    """The terminated sessions whose clients have not answered a DELETE."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._ended = shared.ended
        self._farewells: dict[IkeSpis, _Farewell] = {}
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
        if ike_sa.spis not in self._farewells and len(self._farewells) < ENDS_MAX:
            self._farewells[ike_sa.spis] = _Farewell(
                record,
                ike_sa,
                ids[:_IDS_MAX],
                now_ns + _LASTS_NS,
                last - is_sent if context else ids.stop,
            )
            self._due.set(ike_sa.spis, now_ns + _FIRST_NS)

    def ike_received(self, header: Header, data: bytes, source: Endpoint) -> None:
        """Stop on the client's response. Its request shows where it is now."""
        farewell = self._farewells.get(IkeSpis(header.spi_i, header.spi_r)) if self._farewells else None
        if farewell is not None and is_authentic(data, farewell.ike_sa):
            farewell.ike_sa = replace(farewell.ike_sa, remote=source)
            if header.is_response:
                # If it may belong to an earlier request, one more round follows.
                farewell.is_answered |= header.message_id >= farewell.first_delete
                farewell.until_ns = 0

    def next_deadline_ns(self) -> int | None:
        due_ns = self._due.next_deadline_ns()
        return None if due_ns is None else max(due_ns, self._paced_ns)

    def tick(self, *, now_ns: int) -> None:
        for spis in self._due.pop_due(now_ns, at_most=1) if now_ns >= self._paced_ns else ():
            farewell, self._paced_ns = self._farewells.pop(spis), now_ns + _PACE_NS
            if farewell.is_answered or self._ended.get(farewell.record.client) is None:
                continue
            try:
                self._send(farewell, now_ns)
            except CallerError as error:
                self._outbox.report("record-unusable", client=farewell.record.client, detail=str(error))
                continue
            if now_ns < farewell.until_ns:
                self._farewells[spis] = farewell
                self._due.set(spis, now_ns + _RETRANSMIT_NS)

    def _send(self, farewell: _Farewell, now_ns: int) -> None:
        ike_sa, addresses = farewell.ike_sa, self._advertised_addresses
        address = ike_sa.local.address
        is_here = addresses.is_address_here(address) or not addresses.is_service_address(address)
        if is_here and not self._isolation.was_cut_off(now_ns=now_ns):
            farewell.is_sending = True
            for _, data in delete_requests(ike_sa, farewell.message_ids, self._entropy):
                self._outbox.do(SendIke(source=ike_sa.local, destination=ike_sa.remote, data=data))
        elif farewell.is_sending and not is_here:
            self._hand_over(farewell)

    def _hand_over(self, farewell: _Farewell) -> None:
        """The address's new holder may never have had the record, or may have restarted since."""
        record, ike_sa = farewell.record, farewell.ike_sa
        holder = self._advertised_addresses.other_holder(ike_sa.local.address)
        end = self._ended.get(record.client)
        if end is not None and holder:
            farewell.is_sending = False
            state = with_endpoints(record.state, local=ike_sa.local, remote=ike_sa.remote)
            self._outbox.send(
                holder.gateway, HandOverEnd(end=end.as_sent(), record=replace(record, state=state))
            )
