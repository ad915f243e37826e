"""The outgoing UDP packets of the client agent."""

import msgspec

from gossipsa.identifiers import Endpoint

RETRY_NS = 2_000_000_000
"""Retry delay after a failed send, for example while the network is not up yet."""


class AgentDatagram(msgspec.Struct, frozen=True):
    """A UDP packet to send. `data` excludes the non-ESP marker."""

    source: Endpoint
    destination: Endpoint
    data: bytes
