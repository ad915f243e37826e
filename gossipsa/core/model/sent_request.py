"""Requests that gateways sent a client on its IKE_SA, and which of two gateways it obeyed last.

Each side of an IKE_SA takes every message ID of the other one once (RFC 7296 section 2.2). So of two
redirects that a client answered on one IKE_SA, the one with the higher message ID came later, whatever the
gateways that sent them know of each other.
"""

from __future__ import annotations

from gossipsa.ipsec.security_association import IkeSpis, MessageId
from gossipsa.wire.codec import Value


class SentRequest(Value, frozen=True):
    """Identifies an IKE request to a client, by IKE_SA and message ID."""

    spis: IkeSpis
    message_id: MessageId


def obeyed_later(theirs: SentRequest | None, ours: SentRequest | None) -> bool | None:
    """True if a client obeyed another gateway after us; None if that cannot be told.

    Args:
        theirs: how far the client had come when it last obeyed the other gateway: `ClientRecord.obeyed`.
        ours: the same of this gateway.
    """
    if theirs is None or ours is None or theirs == ours or theirs.spis != ours.spis:
        # A newer IKE_SA says nothing: a gateway that stood still may have answered a rekey late.
        return None
    return theirs.message_id > ours.message_id
