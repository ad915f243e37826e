"""The two channels of a session, UDP and TCP, and the error for a packet that is rejected."""

from enum import IntEnum

from gossipsa.errors import PeerError


class Channel(IntEnum):
    """The transport of a message: UDP or TCP. The value is the packet kind in its header."""

    DATAGRAM = 3
    STREAM = 4


UNEXPECTED_WELCOME = "unexpected welcome"
"""The `SealError` reason for a welcome that matches no pending hello."""


class SealError(PeerError):
    """A received packet is rejected. `reason` is one of a fixed set of strings, usable as a metric label."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason
