"""Recognises the request that has created an SA, by its nonce."""

from gossipsa.errors import CallerError
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.message import open_message, peek_header
from gossipsa.ikev2.payloads import RawPayload
from gossipsa.ikev2.registry import ExchangeType, PayloadType
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import IkeSa


def rekey_nonces(data: bytes, ike_sa: IkeSa) -> list[bytes]:
    """Return the nonces in an authentic CREATE_CHILD_SA request of the peer; none for any other message."""
    try:
        header = peek_header(data)
        is_own = header.is_initiator == ike_sa.we_initiated
        if header.is_response or is_own or header.exchange != ExchangeType.CREATE_CHILD_SA:
            return []
        payloads = open_message(data, ike_keys_of(ike_sa)).payloads
    except IkeMessageError, CallerError:
        return []
    return [it.body for it in payloads if isinstance(it, RawPayload) and it.payload_type == PayloadType.NONCE]
