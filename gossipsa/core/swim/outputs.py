"""The outputs of the membership protocol: packets to send, and events."""

from enum import Enum

import msgspec

from gossipsa.core.swim.messages import SwimPacket
from gossipsa.identifiers import BootId, GatewayName


class MeshPath(Enum):
    """A path between this gateway and another. The values appear in JSON output."""

    DATAGRAMS_OUT = "datagrams to it"
    DATAGRAMS_IN = "datagrams from it"
    STREAM = "stream"

    @property
    def text(self) -> str:
        """The name of the path in messages for operators."""
        return {
            MeshPath.DATAGRAMS_OUT: "outgoing UDP",
            MeshPath.DATAGRAMS_IN: "incoming UDP",
            MeshPath.STREAM: "TCP",
        }[self]


class Send(msgspec.Struct, frozen=True, kw_only=True):
    """A request to encrypt and send a packet."""

    to: GatewayName
    packet: SwimPacket
    bulk: bool = False
    """True if the packet must use TCP, because it exceeds `encoded_bytes_max`, tests TCP, or UDP is blocked.
    Delivery is still not guaranteed."""


class MemberJoined(msgspec.Struct, frozen=True, kw_only=True):
    """A member that was unknown, had failed or had left is now alive."""

    name: GatewayName
    boot: BootId


class MemberSuspected(msgspec.Struct, frozen=True, kw_only=True):
    """A member is suspected. Reported again for each additional witness."""

    name: GatewayName
    boot: BootId
    witnesses: int
    """The number of members that have testified against it."""


class MemberRefuted(msgspec.Struct, frozen=True, kw_only=True):
    """A suspect has shown that it is alive."""

    name: GatewayName
    boot: BootId


class MemberFailed(msgspec.Struct, frozen=True, kw_only=True):
    """This instance is declared dead. If that was wrong, MemberJoined follows."""

    name: GatewayName
    boot: BootId


class MemberLeft(msgspec.Struct, frozen=True, kw_only=True):
    """A member has announced that it is leaving the mesh."""

    name: GatewayName
    boot: BootId


class MemberRestarted(msgspec.Struct, frozen=True, kw_only=True):
    """A known member has a new instance, so the old instance is certainly dead.

    This precedes every other event about the new instance.
    """

    name: GatewayName
    old_boot: BootId
    new_boot: BootId


class MetadataChanged(msgspec.Struct, frozen=True, kw_only=True):
    """A live member has changed its metadata or its endpoint."""

    name: GatewayName
    boot: BootId
    metadata: bytes


class MemberHalfDead(msgspec.Struct, frozen=True, kw_only=True):
    """A member is alive, but some paths to it are blocked. Reported again when the set of paths changes."""

    name: GatewayName
    boot: BootId
    closed: tuple[MeshPath, ...]
    """Never empty."""


class MemberWhole(msgspec.Struct, frozen=True, kw_only=True):
    """All paths to a partially reachable member work again."""

    name: GatewayName
    boot: BootId


class UpdatesRefused(msgspec.Struct, frozen=True, kw_only=True):
    """Updates were dropped: the sender exceeds its rate, the member table is full, or they are malformed."""

    sender: GatewayName
    count: int
    """0 if a request was refused rather than updates."""


class CoordinateRefused(msgspec.Struct, frozen=True, kw_only=True):
    """A member reported an invalid network coordinate."""

    sender: GatewayName
    reason: str


class ClaimsForged(msgspec.Struct, frozen=True, kw_only=True):
    """Updates were dropped for invalid signatures. The sender forged them, or forwarded them unverified."""

    sender: GatewayName
    count: int


class MemberFlapping(msgspec.Struct, frozen=True, kw_only=True):
    """A member repeatedly fails and returns, or is suspected. Its suspicions now use the maximum timeout."""

    name: GatewayName


class MemberSteady(msgspec.Struct, frozen=True, kw_only=True):
    """A member has stopped flapping."""

    name: GatewayName


class NameClash(msgspec.Struct, frozen=True, kw_only=True):
    """Another running host uses our name and mesh identity. Reported once per instance."""

    boot: BootId


class NameLost(msgspec.Struct, frozen=True, kw_only=True):
    """A newer host has taken over our name. This instance no longer takes part in the protocol."""

    successor: BootId


class MemberYielded(msgspec.Struct, frozen=True, kw_only=True):
    """One of two hosts that used a member's name has given it up, and no longer processes packets."""

    name: GatewayName
    boot: BootId
    """The instance that gave up the name."""


class Stalled(msgspec.Struct, frozen=True, kw_only=True):
    """A local timer fired late. Probes in progress restart, and suspicions are extended by the delay."""

    late_ns: int


Event = (
    MemberJoined
    | MemberSuspected
    | MemberRefuted
    | MemberFailed
    | MemberLeft
    | MemberRestarted
    | MetadataChanged
    | MemberHalfDead
    | MemberWhole
    | UpdatesRefused
    | CoordinateRefused
    | ClaimsForged
    | MemberFlapping
    | MemberSteady
    | NameClash
    | NameLost
    | MemberYielded
    | Stalled
)
Output = Send | Event
type Outputs = tuple[Output, ...]
