"""Identifies IKE requests to a client, to decide which of two gateways the client confirmed last.

A peer accepts each message ID on an IKE_SA only once (RFC 7296 section 2.2). Of two redirects that a client
answered on one IKE_SA, the one with the higher message ID is therefore the later one, even if their senders
know nothing of each other.
"""

from gossipsa.ipsec.security_association import IkeSpis, MessageId
from gossipsa.wire.codec import Value


class SentRequest(Value, frozen=True):
    """Identifies an IKE request to a client, by IKE_SA and message ID."""

    spis: IkeSpis
    message_id: MessageId


def confirmed_later(theirs: SentRequest | None, ours: SentRequest | None) -> bool | None:
    """Return True if the client confirmed the other gateway after this one; None if that is undecidable.

    Args:
        theirs: `ClientRecord.last_confirmed` of the other gateway.
        ours: `ClientRecord.last_confirmed` of this gateway.
    """
    if theirs is None or ours is None or theirs == ours or theirs.spis != ours.spis:
        # A newer IKE_SA proves nothing: a stalled gateway may have answered a rekey late.
        return None
    return theirs.message_id > ours.message_id
