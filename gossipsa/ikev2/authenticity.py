"""Checks that an IKE message comes from the peer of an IKE_SA, and is not an old replay."""

from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.message import open_message
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import IkeSa


def is_recent_request(header: Header, data: bytes, ike_sa: IkeSa) -> bool:
    """Return True for an authentic request from the client that is new, or repeats its latest request."""
    return (
        not header.is_response
        # The window size is one (RFC 7296 section 2.3), so only the last request that the owner received can
        # still need a response. Anything older is delayed or replayed.
        and header.message_id >= ike_sa.message_id_responder - 1
        and is_authentic(data, ike_sa)
    )


def is_authentic(data: bytes, ike_sa: IkeSa) -> bool:
    """Return True if the message authenticates under the IKE_SA's keys and was sent by the peer."""
    try:
        return open_message(data, ike_keys_of(ike_sa)).is_initiator != ike_sa.we_initiated
    except IkeMessageError:
        return False
