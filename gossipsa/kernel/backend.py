"""What gossipsa asks of a kernel: one interface, spoken by XFRM (`xfrm/`) and by the in-memory kernel.

Batches answer per item, in order: None for done, a KernelError for refused. One refusal never stops a batch.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

import msgspec

from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint, IpAddress, Secret
from gossipsa.ipsec.security_association import IpsecMode
from gossipsa.ipsec.traffic_selector import Network, TrafficSelector

if TYPE_CHECKING:
    # For the types of channels alone: the in-memory kernel's core, which a simulation runs, needs no trio.
    import trio

UNLIMITED_PACKETS = 2**64 - 1
"""XFRM_INF: no limit."""


class SaId(msgspec.Struct, frozen=True, order=False, gc=False, cache_hash=True):
    """What names an ESP SA in a kernel (RFC 4301 section 4.1): SPI and destination."""

    spi: int
    destination: IpAddress


class KernelSa(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """An ESP SA as the kernel reports it. No keys: a dump that shows them drops them."""

    id: SaId
    source: IpAddress
    mode: IpsecMode
    esn: bool
    reqid: int
    sent: int
    """oseq, 64-bit."""
    received: int
    """Highest authenticated sequence number, 64-bit."""
    window_bitmap: tuple[int, ...]
    """32-bit words of the replay bitmap: a ring, as `ReplayWindow.from_ring` reads it."""
    packets: int
    """Packets counted against the limit."""
    packet_limit: int
    """The highest number that the kernel lets out, UNLIMITED_PACKETS if there is no such limit."""


class SetNumbers(msgspec.Struct, frozen=True, kw_only=True):
    """Sets sequence numbers of an SA. Fields that are None keep the kernel's value.

    Numbers only go up. A `sent` below the kernel's is refused with EINVAL, and so is a change without `sent`
    of an SA that has sent packets. `received` and `window_bitmap` add to what the kernel has seen.
    """

    id: SaId
    sent: int | None = None
    """oseq; the packet counter is set to the same number, so that the packet limit is an absolute fence.

    Of an SA that is sending right now, take it well above the number last listed: packets that leave while
    the change is under way would have their numbers used again.
    """
    received: int | None = None
    window_bitmap: tuple[int, ...] | None = None
    """As in KernelSa, from a window of the same size. None, or of another size: with `received` set, all
    numbers up to `received` count as seen."""


class SetPacketLimit(msgspec.Struct, frozen=True, kw_only=True):
    """Fences the sequence numbers of an outbound SA; time limits stay as they are."""

    id: SaId
    soft: int
    """The kernel tells when this number is reached, or somewhat before."""
    hard: int
    """The highest number that may be sent. After it, or somewhat before, the SA is gone."""
    keeps_lower: bool = False
    """Limits of the IKE daemon's own that are lower stay."""


class NewSa(msgspec.Struct, frozen=True, kw_only=True):
    """An ESP SA to install, for gateways without an IKE daemon that does it."""

    id: SaId
    source: IpAddress
    mode: IpsecMode
    encryption: int
    integrity: int | None
    encryption_key: Secret
    """With its salt, for AEAD ciphers."""
    integrity_key: Secret
    esn: bool
    sent: int = 0
    received: int = 0
    packet_limit: int = UNLIMITED_PACKETS
    encapsulation: tuple[int, int] | None = None
    """UDP source and destination port (RFC 3948), None for plain ESP."""
    destinations: tuple[TrafficSelector, ...] = ()
    """What an outbound SA carries. Only the in-memory kernel makes policies of it; XFRM leaves policies to
    whoever configured them."""
    reverse: SaId | None = None
    """SA of the other direction of the same CHILD_SA, by which the in-memory kernel answers."""


class OutboundBlock(msgspec.Struct, frozen=True):
    """Drops everything that would be sent from `sources` to `destinations` by tunnel or transport mode.

    Addresses count, protocols and ports do not. Name the sources where `destinations` are wide: a block
    towards 0.0.0.0/0 from anywhere silences the gateway itself.
    """

    destinations: tuple[TrafficSelector, ...]
    sources: tuple[TrafficSelector, ...] = ()
    """Empty: from anywhere."""


Destination = IpAddress | Network
"""Where inner packets go: a host by its address, as a client's virtual one; else the network of a site."""


class ClientRoute(msgspec.Struct, frozen=True):
    """A route to what is behind a client.

    It leads into the interface to which the client's SAs belong: an XFRM interface with their id, a VTI with
    their mark. SAs without such an interface are found by policies, and the route goes by the gateway's next
    hop to the client's outer address; then nothing leaves by it that no policy covers.
    """

    destination: Destination
    towards: IpAddress
    """The client's outer address."""
    carriers: tuple[SaId, ...] = ()
    """Outbound SAs that carry what goes there."""
    sources: tuple[Network, ...] = ()
    """Where it comes from; empty for anywhere."""
    is_leased: bool = False
    """An address that the IKE daemon assigned, perhaps out of the gateway's own network. All else is the
    client's word, and gets no route if it overlaps a network of the gateway."""
    generation: int | None = None
    """The higher the generation, the lower the route's metric. None gives the lowest metric."""

    @property
    def virtual_address(self) -> IpAddress:
        """The address of a host."""
        assert isinstance(self.destination, IpAddress)
        return self.destination


class PacketLimitReached(msgspec.Struct, frozen=True):
    """The kernel's EXPIRE event for a packet limit."""

    id: SaId
    hard: bool


Answer = KernelError | None


class Kernel(Protocol):
    """A kernel's SAD, SPD and routes. Methods may be called from one task at a time."""

    async def sas(self) -> tuple[KernelSa, ...]:
        """All ESP SAs. Raises KernelError."""

    async def sas_of(self, ids: Sequence[SaId]) -> tuple[KernelSa, ...]:
        """Those of these ESP SAs that are there, at the cost of so many. Raises KernelError."""

    async def set_numbers(self, changes: Sequence[SetNumbers]) -> tuple[Answer, ...]: ...

    async def set_packet_limits(self, changes: Sequence[SetPacketLimit]) -> tuple[Answer, ...]: ...

    async def add_sas(self, sas: Sequence[NewSa]) -> tuple[Answer, ...]: ...

    async def delete_sas(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        """Deletes SAs; one that is gone already counts as done."""

    async def expire_softly(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        """Says of SAs that their time is over soon: an IKE daemon that has them replaces them."""

    async def block_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Blocks come before the IKE daemon's own policies; one that exists counts as done."""

    async def unblock_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """A block that is gone already counts as done."""

    async def delete_outbound_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Deletes the policies of an IKE daemon that died, between these sources and destinations (all
        directions)."""

    async def check_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        """Refuses those whose client's SAs belong to an interface that is not there. Changes nothing."""

    async def add_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        """Adds or replaces routes under gossipsa's routing protocol number."""

    async def guard_networks(
        self, name: str, version: int, *, sources: Sequence[Network], destinations: Sequence[Network]
    ) -> None:
        """Drops traffic between these networks unless an IPsec policy or a specific route covers it.

        Replaces the guard of the same name and IP version, and outlives the process. Raises KernelError.
        """

    async def guard_departing(
        self, routes: Sequence[ClientRoute], *, lasting: bool = False
    ) -> tuple[Answer, ...]:
        """Does the same for traffic to clients that are about to be removed from the IKE daemon.

        The guard ends with `end_departures`, or after some minutes unless it is `lasting`.
        """

    async def guard_departed(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        """Completes that guard after the clients' policies and routes are gone."""

    async def end_departures(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        """Deletes the guards of destinations that are served here again."""

    async def delete_ike_routes(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Deletes the routes that a dead IKE daemon left, unless a remaining policy needs them."""

    async def delete_routes(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        """A route that is gone already counts as done."""

    async def routes(self) -> tuple[Destination, ...]:
        """What has a route under gossipsa's routing protocol number."""

    async def route_generations(self) -> Mapping[Destination, int]:
        """The generation of each of those routes; 0 where it is unknown. Raises KernelError."""

    def limit_events(self) -> trio.MemoryReceiveChannel[PacketLimitReached]: ...

    async def send_ike(self, *, source: Endpoint, destination: Endpoint, data: bytes) -> None:
        """Sends an IKE message from the gateway's IKE port, which the IKE daemon owns.

        The non-ESP marker of port 4500 (RFC 3948 section 2.2) is put in front by this method. Others get no
        turn meanwhile, unless the host has no room: many messages can go out in one. Raises KernelError.
        """

    def ike_messages(self) -> trio.MemoryReceiveChannel[IkeDatagram]:
        """Copies of IKE messages that arrive at the gateway's IKE ports."""


class IkeDatagram(msgspec.Struct, frozen=True):
    """An IKE message without its non-ESP marker."""

    source: Endpoint
    destination: Endpoint
    data: bytes
