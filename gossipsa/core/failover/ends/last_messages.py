"""Shows from a client's last IKE message whether a DELETE exchange has ended its IKE_SA.

The IKE daemon reports that deletion like the one that a response to another gateway's request provokes, after
which the session lives on.
"""

import msgspec

from gossipsa.errors import CallerError, PeerError
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.message import open_message
from gossipsa.ikev2.payloads import Delete
from gossipsa.ikev2.registry import ExchangeType, ProtocolId
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import IkeSa, IkeSpis

_KEPT_MAX, _BYTES_MAX = 4_096, 256
_READ_NS = 100_000_000
"""The IKE daemon's report can overtake gossipsa's copy of the message by this much."""
_PROVOKES_NS = 2_000_000_000
"""Even a busy IKE daemon has acted on a response by then."""
_KEPT_NS = 5_000_000_000


class LastMessage(msgspec.Struct, gc=False):
    """The newest message on one IKE_SA. It is decrypted only if the answer matters."""

    ike_sa: IkeSa
    at_ns: int
    data: bytes = b""
    deleted_ns: int | None = None
    is_ahead: bool = False
    """True if the client has skipped a request. That may have been a rekey, whose old IKE_SA it deletes."""
    responded_ns: int | None = None
    was_deleting: bool = False
    """True if the IKE daemon had begun a DELETE. It takes any response with that ID, also a cached one."""

    def is_unprovoked(self) -> bool:
        """True if no response has arrived that may have made the IKE daemon delete the IKE_SA."""
        return self.responded_ns is None or self.responded_ns < self.at_ns - _PROVOKES_NS

    def ends(self) -> bool:
        """True for a DELETE of either side, or an empty response to the IKE daemon's last request."""
        return self.was_deleting or self._is_last()

    def confirms_delete(self) -> bool:
        """True if the client itself has answered the IKE daemon's DELETE, and so has closed the IKE_SA."""
        return self.was_deleting and self._is_last()

    def _is_last(self) -> bool:
        ike_sa = self.ike_sa
        try:
            message = open_message(self.data, ike_keys_of(ike_sa))
        except CallerError, PeerError:
            return False
        if message.is_initiator == ike_sa.we_initiated or message.exchange != ExchangeType.INFORMATIONAL:
            return False
        if message.is_response:
            return not message.payloads and message.message_id == ike_sa.message_id_initiator - 1
        deletes = (each for each in message.payloads if isinstance(each, Delete))
        return not self.is_ahead and any(each.protocol == ProtocolId.IKE for each in deletes)


class LastMessages:
    """The last messages of the IKE_SAs that were active in the past seconds."""

    def __init__(self) -> None:
        self._last: dict[IkeSpis, LastMessage] = {}

    def hear(self, header: Header, data: bytes, ike_sa: IkeSa | None, now_ns: int) -> None:
        """Keep a message. `ike_sa` is None unless this gateway owns the client."""
        spis = IkeSpis(header.spi_i, header.spi_r)
        last = self._last.get(spis) if ike_sa is None else self._of(ike_sa, now_ns)
        if last is None or (last.deleted_ns is not None and now_ns > last.deleted_ns + _READ_NS):
            return
        last.at_ns, last.data = now_ns, data if len(data) <= _BYTES_MAX else b""
        if header.is_response:
            last.responded_ns = now_ns
        else:
            last.is_ahead |= header.message_id > last.ike_sa.message_id_responder

    def delete_was_begun(self, spis: IkeSpis) -> None:
        if (last := self._last.get(spis)) is not None:
            last.was_deleting = True

    def before_deletion(self, ike_sa: IkeSa, now_ns: int) -> LastMessage:
        last = self._of(ike_sa, now_ns)
        last.at_ns = last.deleted_ns = now_ns
        return last

    def every_second(self, now_ns: int) -> None:
        self._last = {spis: each for spis, each in self._last.items() if now_ns - each.at_ns < _KEPT_NS}

    def _of(self, ike_sa: IkeSa, now_ns: int) -> LastMessage:
        last = self._last.get(ike_sa.spis) or LastMessage(ike_sa, now_ns)
        last.ike_sa = ike_sa
        if len(self._last) < _KEPT_MAX:
            self._last[ike_sa.spis] = last
        return last
