"""Answers a client's liveness check, which changes no state (RFC 7296 section 2.4)."""

from __future__ import annotations

import hmac

from msgspec.structs import replace

from gossipsa.errors import CallerError
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.keymat import IkeKeys
from gossipsa.ikev2.message import Message, open_message, seal_message
from gossipsa.ikev2.nat_detection import NAT_DETECTION_TYPES
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import IkeSa

_IV_LABEL = b"gossipsa liveness response"


def response_to_check(request: bytes, ike_sa: IkeSa) -> bytes | None:
    """Return an empty response, or None if the message is not the peer's authentic liveness check.

    A client behind NAT adds NAT detection payloads. Without them in the response, it assumes no change.

    The response depends only on the keys and the message ID, so a retransmission gets the same bytes.
    """
    try:
        keys = ike_keys_of(ike_sa)
        check = open_message(request, keys)
    except (IkeMessageError, CallerError):
        return None
    if check.is_response or check.is_initiator == ike_sa.we_initiated:
        return None
    is_plain = all(isinstance(it, Notify) and it.type in NAT_DETECTION_TYPES for it in check.payloads)
    if check.exchange != ExchangeType.INFORMATIONAL or not is_plain:
        return None
    response = replace(check, is_initiator=ike_sa.we_initiated, is_response=True, payloads=())
    return seal_message(response, keys, iv=_iv_for(response, keys))


def _iv_for(response: Message, keys: IkeKeys) -> bytes:
    """Return a pseudorandom IV. It is unpredictable without the key, and unrelated to the IKE daemon's IVs.

    Each IV only ever encrypts one message, whichever gateway or instance sends it.
    """
    key, _ = keys.sender_keys(is_initiator=response.is_initiator)
    text = _IV_LABEL + response.spi_i + response.spi_r + response.message_id.to_bytes(4)
    return hmac.digest(key, text, "sha256")[: keys.suite.iv_bytes]
