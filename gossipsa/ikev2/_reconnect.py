"""The REDIRECT of RFC 5685 section 5, which makes a client set up a new IKE_SA with a named gateway."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from gossipsa.identifiers import IpAddress
from gossipsa.ikev2.message import Message, seal_message
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.registry import ExchangeType, NotifyType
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
    keys = ike_keys_of(ike_sa)
    gateway = bytes((_IDENTITY_TYPES[to.version], len(to.packed))) + to.packed
    for message_id in message_ids:
        message = Message(
            spi_i=ike_sa.spis.initiator,
            spi_r=ike_sa.spis.responder,
            exchange=ExchangeType.INFORMATIONAL,
            is_initiator=ike_sa.we_initiated,
            is_response=False,
            message_id=message_id,
            payloads=(Notify(type=NotifyType.REDIRECT, data=gateway),),
        )
        yield message_id, seal_message(message, keys, iv=entropy(keys.suite.iv_bytes))
