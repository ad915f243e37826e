"""What the helper sends."""

from __future__ import annotations

import msgspec

from gossipsa.identifiers import Endpoint

RETRY_NS = 2_000_000_000
"""After a datagram that could not be sent: there is no network yet."""


class AgentDatagram(msgspec.Struct, frozen=True):
    """A datagram, without non-ESP marker."""

    source: Endpoint
    destination: Endpoint
    data: bytes
