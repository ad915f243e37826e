"""Answers a client's liveness check, which changes no state (RFC 7296 section 2.4)."""

import hmac

from msgspec.structs import replace

from gossipsa.errors import CallerError
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.keymat import IkeKeys
from gossipsa.ikev2.message import Message, open_message, seal_message
from gossipsa.ikev2.nat_detection import NAT_DETECTION_TYPES, nat_detection_response
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.payloads import encode_chain
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import IkeSa

_IV_LABEL = b"gossipsa liveness response"


def is_check(request: bytes, ike_sa: IkeSa) -> bool:
    """True if the message is the peer's authentic liveness check."""
    return _open_check(request, ike_sa) is not None


def response_to_check(
    request: bytes, ike_sa: IkeSa, *, source: Endpoint | None = None, forces_encapsulation: bool = False
) -> bytes | None:
    """Return charon's response, or None if the message is not the peer's authentic liveness check.

    It is empty, unless the request has both NAT detection payloads (RFC 4555 section 3.8). The same arguments
    yield the same bytes.

    Args:
        source: where the request came from; by default the IKE_SA's remote endpoint.
        forces_encapsulation: the connection's setting. The IKE_SA shows it only if there is no real NAT.
    """
    if (opened := _open_check(request, ike_sa)) is None:
        return None
    check, keys = opened
    payloads: tuple[Notify, ...] = ()
    if {it.type for it in check.payloads if isinstance(it, Notify)} == NAT_DETECTION_TYPES:
        payloads = nat_detection_response(
            ike_sa, peer=source or ike_sa.remote, forces_encapsulation=forces_encapsulation
        )
    response = replace(check, is_initiator=ike_sa.we_initiated, is_response=True, payloads=payloads)
    return seal_message(response, keys, iv=_iv_for(response, keys))


def _open_check(request: bytes, ike_sa: IkeSa) -> tuple[Message, IkeKeys] | None:
    try:
        keys = ike_keys_of(ike_sa)
        check = open_message(request, keys)
    except IkeMessageError, CallerError:
        return None
    if check.is_response or check.is_initiator == ike_sa.we_initiated:
        return None
    is_plain = all(isinstance(it, Notify) and it.type in NAT_DETECTION_TYPES for it in check.payloads)
    return (check, keys) if is_plain and check.exchange == ExchangeType.INFORMATIONAL else None


def _iv_for(response: Message, keys: IkeKeys) -> bytes:
    """Return a pseudorandom IV. It is unpredictable without the key, and unrelated to the IKE daemon's IVs.

    The IV covers everything in which two responses can differ. So it only ever encrypts one message,
    whichever gateway or instance sends it. That includes 0.8.0, whose response is the one without payloads.
    """
    key, _ = keys.sender_keys(is_initiator=response.is_initiator)
    _, payloads = encode_chain(response.payloads)
    text = _IV_LABEL + response.spi_i + response.spi_r + response.message_id.to_bytes(4) + payloads
    return hmac.digest(key, text, "sha256")[: keys.suite.iv_bytes]
