"""Errors in decoding and encoding IKE messages."""

from gossipsa.errors import CallerError, PeerError


class IkeMessageError(PeerError):
    """A datagram is not a valid IKEv2 message and must be dropped. No state changed."""


class IkeAuthenticationError(IkeMessageError):
    """The integrity check failed: the message was protected with other keys, or was modified."""


class IkeFragmentError(IkeMessageError):
    """A fragment of a message (RFC 7383); gossipsa neither sends nor reassembles fragments."""


class IkeFieldError(CallerError):
    """A message that cannot be encoded: a field is too long or out of range. Nothing was encoded."""
