"""Whether a message is the other side's, and of now."""

from __future__ import annotations

from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.message import open_message
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import IkeSa


def is_recent_request(header: Header, data: bytes, ike_sa: IkeSa) -> bool:
    """True if the client asks something now: no forgery, and nothing that was answered long ago."""
    return (
        not header.is_response
        # Late, or replayed (RFC 7296 section 2.3: a window of one request). Only the answer to the last one
        # that its gateway had may have been lost.
        and header.message_id >= ike_sa.message_id_responder - 1
        and is_authentic(data, ike_sa)
    )


def is_authentic(data: bytes, ike_sa: IkeSa) -> bool:
    """True if the other side sealed the message."""
    try:
        return open_message(data, ike_keys_of(ike_sa)).is_initiator != ike_sa.we_initiated
    except IkeMessageError:
        return False
