"""The requests and answers of drills. They travel in `AskGateway.body` and `AnswerGateway.answer`."""

from enum import IntEnum
from ipaddress import ip_network
from typing import Annotated

from msgspec import Meta

from gossipsa.daemon.features.drills.forwarding import Obstacle
from gossipsa.daemon.features.drills.packets import TOKENS
from gossipsa.daemon.features.drills.settings import TARGETS_MAX, TIMEOUT_MAX_S
from gossipsa.identifiers import U16, U32, Endpoint, IpAddress, IpNetwork, Secret
from gossipsa.ipsec.security_association import Name
from gossipsa.status import DrillResult
from gossipsa.wire.codec import Decoder, Value

TOPIC = "verify"
NETWORKS_MAX = 16
LINKS_MAX = 16
POOLS_MAX = 32
SIGHTINGS_MAX = 128

Token = Annotated[int, Meta(ge=TOKENS.start, lt=TOKENS.stop)]
Targets = Annotated[tuple[Endpoint, ...], Meta(max_length=TARGETS_MAX)]
Lifetime = Annotated[int, Meta(ge=1, le=30)]


class Prefix(Value, frozen=True):
    """An IP network."""

    address: IpAddress
    length: U16

    @property
    def network(self) -> IpNetwork:
        return ip_network((self.address, min(self.length, self.address.max_prefixlen)), strict=False)


class Link(Value, frozen=True):
    """A linked address that the standby could take over, and the standby's MAC address on that LAN."""

    address: IpAddress
    hardware: Annotated[bytes, Meta(min_length=6, max_length=6)]


Links = Annotated[tuple[Link, ...], Meta(max_length=LINKS_MAX)]


class Run(Value, frozen=True, tag=0):
    """Asks an owner to run its drills. The answer is `Results`."""

    targets: Targets
    """Empty for the owner's own."""


class Carry(Value, frozen=True, tag=1):
    """Asks a standby to serve a synthetic client, and to watch its packets. The answer is `Ready`."""

    token: Token
    address: IpAddress
    lifetime_s: Lifetime
    key: Secret
    """Random, and used for this drill only."""
    connection: Name
    child: Name
    networks: Annotated[tuple[Prefix, ...], Meta(min_length=1, max_length=NETWORKS_MAX)]
    targets: Targets
    client: Endpoint
    """The synthetic client's outer address: the owner's public IKE address."""
    generation: U16


class Watch(Value, frozen=True, tag=2):
    """Asks another gateway to watch for the replies, and to keep them from leaving. The answer is `Ready`."""

    token: Token
    address: IpAddress
    lifetime_s: Lifetime
    links: Links
    relay_to: Name = ""
    """The standby, if it accepts a `Relay`."""


class Relay(Value, frozen=True, tag=4):
    """Gives the standby a packet for the synthetic client that reached the holder of a service address."""

    token: Token
    packet: Annotated[bytes, Meta(max_length=2_048)]


class PoolChild(Value, frozen=True):
    """A child configuration, and the networks that it gives clients access to."""

    connection: Name
    name: Name
    networks: Annotated[tuple[Prefix, ...], Meta(max_length=TARGETS_MAX)]


class PlayedPool(Value, frozen=True):
    """One of an owner's pools."""

    name: Annotated[str, Meta(max_length=1_024)]
    address: IpAddress
    """For the synthetic client."""
    children: Annotated[tuple[PoolChild, ...], Meta(max_length=TARGETS_MAX)]


class Play(Value, frozen=True, tag=5):
    """Asks a gateway to play the clients of a drill through the sender itself. The answer is `Results`."""

    targets: Targets
    pools: Annotated[tuple[PlayedPool, ...], Meta(max_length=POOLS_MAX)]
    timeout_ms: Annotated[int, Meta(ge=500, le=round(1000 * TIMEOUT_MAX_S))]
    packet_bytes: Annotated[int, Meta(ge=576, le=1_500)]


class Finish(Value, frozen=True, tag=3):
    """Ends a `Carry` or a `Watch`. The answer, `Seen`, comes once the SAs and the route are gone."""

    token: Token


class Stage(IntEnum):
    """Where a gateway saw a packet."""

    ESP_IN = 0
    REQUEST_IN = 1
    REQUEST_OUT = 2
    REPLY_IN = 3
    ESP_OUT = 4
    PASSED_ON = 5
    """The holder of a linked address or service address gave a reply to the standby."""


class Sighting(Value, frozen=True):
    """Packets of one probe at one stage. ESP does not reveal its target, which is then 0."""

    stage: Stage
    target: U16
    is_large: bool
    interface: Name
    address: IpAddress
    """The source address; for PASSED_ON the address that the gateway holds."""
    count: U32 = 1
    obstacle: Obstacle = Obstacle.NONE
    """On the standby, for a packet that came in: what keeps the kernel from forwarding it."""
    next_hop: IpAddress | None = None
    """On the holder of a linked address, for a reply: the next hop that its router has named."""
    flow: U16 = 0
    """`Probe.flow`."""
    is_floating: bool = False
    """On the standby, for a request that left: True if its source address moves with the clients."""


class Ready(Value, frozen=True, tag=0):
    """The gateway takes part."""

    port: U16 = 0
    """The standby's UDP port for ESP."""
    links: Links = ()
    has_service_addresses: bool = False
    has_updown: bool = False
    accepts_relay: bool = False
    """True if a program moves the standby's service addresses, and so may move the pools' routes too."""
    sees_flows: bool = False
    """True if the standby wants TCP and UDP too."""


class Seen(Value, frozen=True, tag=1):
    """What a gateway saw of a drill."""

    sightings: Annotated[tuple[Sighting, ...], Meta(max_length=SIGHTINGS_MAX)]


class Objection(IntEnum):
    """Why a gateway does not take part."""

    CANNOT_TEST = 0
    BUSY = 1
    """Another attempt may succeed."""
    CANNOT_CARRY = 2
    """A real takeover would fail in the same way."""


class Refusal(Value, frozen=True, tag=2):
    """The answer to any request that a gateway does not carry out."""

    objection: Objection
    cause: Annotated[str, Meta(max_length=1_024)]
    remedy: Annotated[str, Meta(max_length=1_024)] = ""


class Results(Value, frozen=True, tag=3):
    """The results of an owner's drills."""

    results: tuple[DrillResult, ...]


Request = Run | Carry | Watch | Finish | Relay | Play
Answer = Ready | Seen | Refusal | Results
REQUEST_DECODER: Decoder[Request] = Decoder(Request)
ANSWER_DECODER: Decoder[Answer] = Decoder(Answer)
