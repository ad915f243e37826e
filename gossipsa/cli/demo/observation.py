"""What a client observed. The demo's result depends on nothing else."""

from collections.abc import Mapping
from dataclasses import dataclass, field

import msgspec

from gossipsa.identifiers import Endpoint


class PacketSeen(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """One ESP packet that was authentic, even if it was a replay."""

    at_ns: int
    """CLOCK_MONOTONIC, like all times in the demo."""
    gateway: Endpoint
    """The sender."""
    spi: int
    sequence: int
    """Whole sequence number, 64 bits with ESN."""
    iv: bytes
    """As sent on the wire. It must never repeat under one key."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Move:
    """A redirect that the client followed."""

    at_ns: int
    origin: Endpoint
    destination: Endpoint


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientObservation:
    """Everything that one client saw, in the order of arrival."""

    client: str
    """Client ID in hexadecimal."""
    first_gateway: Endpoint
    packets: tuple[PacketSeen, ...]
    moves: tuple[Move, ...] = ()
    refused: Mapping[str, int] = field(default_factory=dict)
    """How many datagrams were dropped, by reason."""
