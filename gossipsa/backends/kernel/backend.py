"""The kernel interface, implemented by `xfrm` for Linux and by `memory` for demos and tests.

Batch methods return one answer per item, in order: None for success, or a KernelError. A failed item never
stops the rest of its batch.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple, Protocol

import msgspec
lazy import trio

from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.backends.kernel.scope import Scope
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint, IpAddress, Secret
from gossipsa.ipsec.security_association import IpsecMode
from gossipsa.ipsec.traffic_selector import Network, TrafficSelector
lazy from gossipsa.backends.kernel.sa_keys import KeyedSa, SaKey

UNLIMITED_PACKETS = 2**64 - 1
"""XFRM_INF: no limit."""


class SaId(msgspec.Struct, frozen=True, order=False, gc=False, cache_hash=True):
    """Identifies an ESP SA in the kernel by SPI and destination (RFC 4301 section 4.1)."""

    spi: int
    destination: IpAddress


class KernelSa(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """An ESP SA as the kernel reports it, without its keys."""

    id: SaId
    source: IpAddress
    mode: IpsecMode
    esn: bool
    reqid: int
    sent: int
    """The last sequence number sent (oseq), as 64 bits."""
    received: int
    """Highest authenticated sequence number, 64-bit."""
    window_bitmap: tuple[int, ...]
    """32-bit words of the replay bitmap: a ring, as `ReplayWindow.from_ring` reads it."""
    packets: int
    """Packets counted against the limit."""
    packet_limit: int
    """The highest sequence number that the kernel will send, or UNLIMITED_PACKETS."""
    octets: int = 0
    """The bytes of the inner packets that the SA has carried; 0 if the backend does not count them."""
    udp_ports: tuple[int, ...] = ()
    """The source and destination port of ESP in UDP; empty without it, or if the backend does not tell."""
    has_window: bool = True
    """False if the kernel does not check the sequence numbers that the SA receives."""
    is_offloaded: bool = False
    """True if a network device handles whole packets, including their sequence numbers."""


class SaChanges(NamedTuple):
    """The SAs that may have changed, and those that are gone. If `gone` is None, `sas` are all SAs."""

    sas: Sequence[KernelSa]
    gone: Collection[SaId] | None = None


class SetNumbers(msgspec.Struct, frozen=True, kw_only=True):
    """Sets an SA's sequence numbers. Fields that are None keep the kernel's value.

    Numbers never decrease. The kernel backend refuses with EINVAL a `sent` below the current value, and a
    change without `sent` to an SA that has sent packets. `received` and `window_bitmap` are merged into the
    current replay window.
    """

    id: SaId
    sent: int | None = None
    """The new oseq. The packet counter gets the same value, so the packet limit caps sequence numbers.

    For an SA that is sending, choose a value well above the last one read. Otherwise the numbers of packets
    sent during the change would be reused.
    """
    received: int | None = None
    window_bitmap: tuple[int, ...] | None = None
    """The replay bitmap, as in `KernelSa`.

    If it is None or its size differs from the SA's, all numbers up to `received` count as seen.
    """


class SetPacketLimit(msgspec.Struct, frozen=True, kw_only=True):
    """Limits the sequence numbers of an outbound SA. Its time limits are unchanged."""

    id: SaId
    soft: int
    """The kernel sends an event at this sequence number, or somewhat earlier."""
    hard: int
    """The highest number that may be sent. The kernel deletes the SA after it, or somewhat earlier."""
    keeps_lower: bool = False
    """Keep the IKE daemon's own limits where they are lower."""


class NewSa(msgspec.Struct, frozen=True, kw_only=True):
    """An ESP SA that gossipsa installs itself, on a gateway without an IKE daemon."""

    id: SaId
    source: IpAddress
    mode: IpsecMode
    encryption: int
    integrity: int | None
    encryption_key: Secret
    """Includes the salt of an AEAD cipher."""
    integrity_key: Secret
    esn: bool
    sent: int = 0
    received: int = 0
    packet_limit: int = UNLIMITED_PACKETS
    encapsulation: tuple[int, int] | None = None
    """UDP source and destination port (RFC 3948), None for plain ESP."""
    destinations: tuple[TrafficSelector, ...] = ()
    """An outbound SA's remote selectors. Only the in-memory kernel creates policies from them."""
    reverse: SaId | None = None
    """The opposite SA of the same CHILD_SA, through which the in-memory kernel echoes packets."""
    reqid: int = 0


class OutboundBlock(msgspec.Struct, frozen=True):
    """Drops all outbound traffic from `sources` to `destinations`, in tunnel or transport mode.

    Only addresses are matched, not protocols or ports. Give `sources` if `destinations` are wide: a block
    from anywhere to 0.0.0.0/0 would cut off the gateway itself.
    """

    destinations: tuple[TrafficSelector, ...]
    sources: tuple[TrafficSelector, ...] = ()
    """Empty means any source."""
    scope: Scope | None = None
    """The mark and interface ID of the policies concerned. None if they may have any."""
    priority: int = 0
    """Policies with a lower number take precedence over the block."""


type BlockedTraffic = frozenset[tuple[Prefix, Prefix | None]]
"""The destination and the source of each block policy. A source of None means any source."""

type Destination = IpAddress | Network
"""The inner destination of a client route: a host address such as a virtual IP, or a site's network."""


class ClientRoute(msgspec.Struct, frozen=True):
    """A route to a client's virtual IP, or to a network behind it.

    The route leads into the interface of the client's SAs: the XFRM interface with their ID, or the VTI with
    their mark. For policy-based SAs it uses the next hop towards the client's outer address, and traffic that
    no policy covers is dropped. There is no route if the SAs belong to a VRF or to several interfaces.
    """

    destination: Destination
    towards: IpAddress
    """The client's outer address."""
    carriers: tuple[SaId, ...] = ()
    """The outbound SAs that carry the route's traffic."""
    sources: tuple[Network, ...] = ()
    """The source networks of that traffic; empty for any."""
    is_leased: bool = False
    """True for a virtual IP that the IKE daemon leased, which may lie in the gateway's own network.

    Any other destination was proposed by the client, and gets no route if it overlaps such a network.
    """
    generation: int | None = None
    """The higher the generation, the lower the route's metric. None gives the lowest metric."""

    @property
    def virtual_address(self) -> IpAddress:
        """The destination, which must be a host address."""
        assert isinstance(self.destination, IpAddress)
        return self.destination


class SaExpireEvent(msgspec.Struct, frozen=True):
    """The kernel's EXPIRE event for a packet limit."""

    id: SaId
    hard: bool


Answer = KernelError | None


class Kernel(Protocol):
    """A kernel's SAD, SPD and routes. Methods may be called from one task at a time."""

    async def sas(self) -> tuple[KernelSa, ...]:
        """Return all ESP SAs. Raises KernelError."""

    async def sa_changes(self, known: Mapping[SaId, KernelSa]) -> SaChanges:
        """Return what has changed in `known`, the result of all earlier calls. Raises KernelError."""

    async def sas_of(self, ids: Sequence[SaId]) -> tuple[KernelSa, ...]:
        """Return the given ESP SAs that exist, at a cost proportional to `ids`. Raises KernelError."""

    async def set_numbers(self, changes: Sequence[SetNumbers]) -> tuple[Answer, ...]: ...

    async def set_packet_limits(self, changes: Sequence[SetPacketLimit]) -> tuple[Answer, ...]: ...

    async def add_sas(self, sas: Sequence[NewSa]) -> tuple[Answer, ...]: ...

    async def replace_sas(self, sas: Sequence[KeyedSa]) -> tuple[Answer, ...]:
        """Replace existing SAs, each with one message that has its real key, numbers and packet limit.

        Everything else stays as the IKE daemon chose it. If an SA already has the real key, the rules of
        `SetNumbers` apply. Outbound traffic must be blocked, because each SA is briefly absent.

        No message is sent twice, and the caller must not repeat one: after a failure or a cancellation the SA
        may be unchanged, absent or replaced, so its range of numbers is spent.
        """

    async def withdraw_sas(self, keys: Sequence[SaKey]) -> tuple[KernelSa | Answer, ...]:
        """Like `delete_sas`, but answer with the final state of each deleted SA that had the real key.

        Unlike a counter that was read earlier, this one is exact even if traffic was not blocked. None means
        that the SA is gone and its end is unknown: it was absent or a decoy, or the kernel's report was lost.
        """

    async def find_decoys(self, keys: Sequence[SaKey]) -> tuple[SaId, ...]:
        """Return those of the SAs that exist with another key. Raises KernelError."""

    async def delete_sas(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        """Delete SAs. An SA that is already gone counts as deleted."""

    async def expire_softly(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        """Signal the soft expiry of SAs, which makes the IKE daemon rekey them."""

    async def expire(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        """End SAs as their hard lifetime would, which makes the IKE daemon delete their CHILD_SA."""

    async def block_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Add block policies that override the IKE daemon's. An existing block counts as added."""

    async def unblock_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Delete blocks in both directions. A block that is already gone counts as deleted."""

    async def block_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Extend existing blocks to the opposite direction. Inbound SAs still note what they decrypt."""

    async def unblock_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Undo `block_inbound` only."""

    async def blocked_traffic(self) -> BlockedTraffic:
        """Return the blocks without a scope, including those of earlier instances. Raises KernelError."""

    async def delete_outbound_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Delete a dead IKE daemon's policies between these networks, in all directions."""

    async def delete_unused_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Like `delete_outbound_policies`, but keep the policies that an existing SA uses."""

    async def check_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        """Check that the interface of each route's SAs exists. Changes nothing."""

    async def add_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        """Add or replace routes under gossipsa's routing protocol number."""

    async def guard_networks(
        self, name: str, version: int, *, sources: Sequence[Network], destinations: Sequence[Network]
    ) -> None:
        """Drop traffic between these networks unless an IPsec policy or a specific route covers it.

        Replaces the guard of the same name and IP version, and outlives the process. Raises KernelError.
        """

    async def guard_departing(
        self, routes: Sequence[ClientRoute], *, lasting: bool = False
    ) -> tuple[Answer, ...]:
        """Guard, like `guard_networks`, clients that are about to be removed from the IKE daemon.

        The guard ends with `end_departures`, or after some minutes unless it is `lasting`.
        """

    async def guard_departed(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        """Complete the guard of `guard_departing`, once the clients' policies and routes are gone."""

    async def end_departures(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        """Delete the guards of destinations that are served here again."""

    async def delete_ike_routes(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        """Delete the routes that a dead IKE daemon left, unless a remaining policy needs them."""

    async def delete_routes(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        """Delete client routes. A route that is already gone counts as deleted."""

    async def routes(self) -> tuple[Destination, ...]:
        """Return the destinations of the routes with gossipsa's routing protocol number."""

    async def route_generations(self) -> Mapping[Destination, int]:
        """Return the generation of each client route; 0 if it is unknown. Raises KernelError."""

    def limit_events(self) -> trio.MemoryReceiveChannel[SaExpireEvent]: ...

    async def send_ike(self, *, source: Endpoint, destination: Endpoint, data: bytes) -> None:
        """Send an IKE message from one of the IKE daemon's ports. Raises KernelError.

        On port 4500 this prepends the non-ESP marker (RFC 3948 section 2.2), except to a NAT keepalive or an
        address probe. It yields to other tasks only if the send buffer is full, so that many messages can be
        sent in one burst.
        """

    def ike_messages(self) -> trio.MemoryReceiveChannel[IkeDatagram]:
        """Copies of IKE messages that arrive at the gateway's IKE ports."""


class IkeDatagram(msgspec.Struct, frozen=True):
    """An IKE message without its non-ESP marker."""

    source: Endpoint
    destination: Endpoint
    data: bytes
