"""The requests that end a session: a DELETE, and the REDIRECT to a named gateway (RFC 5685 section 5)."""

from collections.abc import Callable, Iterator

from gossipsa.identifiers import IpAddress
from gossipsa.ikev2.message import Message, seal_message
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.payloads import Delete, Payload
from gossipsa.ikev2.registry import ExchangeType, NotifyType, ProtocolId
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import IkeSa

REDIRECT_SUPPORTED = 1 << 13
"""In `IkeSa.extensions`: charon's EXT_IKE_REDIRECTION, set if the initiator has announced support."""
_IDENTITY_TYPES = {4: 1, 6: 2}
"""By IP version (RFC 5685 section 9.2)."""


def reconnect_requests(
    ike_sa: IkeSa, to: IpAddress, message_ids: range, entropy: Callable[[int], bytes]
) -> Iterator[tuple[int, bytes]]:
    """Yield each message ID with a request that has it.

    Raises:
        CallerError: keys cannot be derived for the IKE_SA.
    """
    gateway = bytes((_IDENTITY_TYPES[to.version], len(to.packed))) + to.packed
    return _requests(ike_sa, Notify(type=NotifyType.REDIRECT, data=gateway), message_ids, entropy)


def delete_requests(
    ike_sa: IkeSa, message_ids: range, entropy: Callable[[int], bytes]
) -> Iterator[tuple[int, bytes]]:
    """Like `reconnect_requests`, with a DELETE of the IKE_SA."""
    return _requests(ike_sa, Delete(protocol=ProtocolId.IKE), message_ids, entropy)


def _requests(
    ike_sa: IkeSa, payload: Payload, message_ids: range, entropy: Callable[[int], bytes]
) -> Iterator[tuple[int, bytes]]:
    keys = ike_keys_of(ike_sa)
    for message_id in message_ids:
        message = Message(
            spi_i=ike_sa.spis.initiator,
            spi_r=ike_sa.spis.responder,
            exchange=ExchangeType.INFORMATIONAL,
            is_initiator=ike_sa.we_initiated,
            is_response=False,
            message_id=message_id,
            payloads=(payload,),
        )
        yield message_id, seal_message(message, keys, iv=entropy(keys.suite.iv_bytes))
