"""Routes to clients' virtual IPs and networks, marked with gossipsa's routing protocol number.

A routing daemon on the gateway finds them by that number and announces them.
"""

from __future__ import annotations

import errno
import ipaddress
import struct
import sys
from collections.abc import Container, Mapping, Sequence
from ipaddress import IPv4Address, IPv6Address
from socket import AF_INET, AF_INET6
from typing import NamedTuple

import trio

from gossipsa.backends.kernel.backend import Answer, ClientRoute, Destination
from gossipsa.backends.kernel.covering_network import destination_of, network_of
from gossipsa.backends.kernel.xfrm.netlink import (
    HEADER,
    NLM_F_CREATE,
    NLM_F_REPLACE,
    NLM_F_REQUEST,
    NetlinkFormatError,
    NetlinkRefusal,
    split_attributes,
)
from gossipsa.backends.kernel.xfrm.pacing import paced
from gossipsa.backends.kernel.xfrm.request_socket import RequestSocket
from gossipsa.backends.kernel.xfrm.route_metrics import RouteMetrics
from gossipsa.backends.kernel.xfrm.uapi import family_of
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.traffic_selector import Network

RTM_NEWROUTE = 24
RTM_DELROUTE = 25
RTM_GETROUTE = 26

_RTA_DST = 1
_RTA_OIF = 4
_RTA_GATEWAY = 5
_RTA_PRIORITY = 6
_RTA_PREFSRC = 7
_RTA_TABLE = 15

_RTN_UNICAST = 1
_RTM_F_FIB_MATCH = 0x2000
_SCOPE_UNIVERSE = 0
_SCOPE_LINK = 253
_SCOPE_ANY = 255
_IPV6_DEFAULT_METRIC = 1024
"""What the kernel stores for an IPv6 route with metric 0."""
_RTMSG = struct.Struct("=8BI")
"""rtmsg: family, prefix lengths of destination and source, TOS, table, protocol, scope, type, flags."""
_ATTRIBUTE = struct.Struct("=HH")
_NUMBER = struct.Struct("=I")

_RTM_GETADDR = 22
_IFA_ADDRESS = 1
_IFA_LOCAL = 2
_IFA_F_TENTATIVE = 0x40
_IFADDRMSG = struct.Struct("=4BI")


class NextHop(NamedTuple):
    """Where the kernel sends packets for an address."""

    interface_index: int
    gateway: IpAddress | None
    """None if the address is on the link."""


class EncodedRoute(NamedTuple):
    """An RTM_NEWROUTE, ready to be sent."""

    destination: Destination
    metric: int
    message: bytearray


class Routes:
    """Manages the client routes in one routing table.

    Args:
        protocol: routing protocol number that marks our routes (rtm_protocol).
        table: routing table.
        metric, metric_steps: see `RouteMetrics`. Adding a route replaces any other route with the same
            destination and metric.
    """

    def __init__(
        self, requests: RequestSocket, *, protocol: int, table: int, metric: int, metric_steps: int = 0
    ) -> None:
        self._requests = requests
        self._protocol = protocol
        self._table = table
        self._metrics = RouteMetrics(metric, metric_steps)
        self._installed: dict[Destination, set[int]] | None = None
        """The metrics in use for each destination. The kernel treats each metric as a separate route."""
        self._changing = trio.Lock()

    @property
    def table(self) -> int:
        return self._table

    async def add(
        self, routes: Sequence[ClientRoute], *, interfaces: Sequence[int | None] | None = None
    ) -> tuple[Answer, ...]:
        """Add or replace routes.

        Args:
            interfaces: for each route the index of the interface into which it leads; None for the next hop
                to the client.
        """
        encoded = await self.encode(routes, interfaces or [None] * len(routes))
        answers = iter(await self.send([each for each in encoded if isinstance(each, EncodedRoute)]))
        return tuple(next(answers) if isinstance(each, EncodedRoute) else each for each in encoded)

    async def encode(
        self, routes: Sequence[ClientRoute], into: Sequence[int | None]
    ) -> list[EncodedRoute | KernelError]:
        """Encode the routes of `add` with their present next hops. Changes nothing."""
        outer = list(
            dict.fromkeys(route.towards for route, index in zip(routes, into, strict=True) if index is None)
        )
        found = await self._requests.ask([encode_lookup(address) for address in outer], decode_next_hop)
        next_hops = dict(zip(outer, found, strict=True))
        own = await self._own_addresses() if any(route.sources for route in routes) else []
        encoded: list[EncodedRoute | KernelError] = []
        async for route, interface in paced(zip(routes, into, strict=True)):
            next_hop = next_hops[route.towards] if interface is None else NextHop(interface, None)
            if isinstance(next_hop, NetlinkRefusal):
                encoded.append(next_hop.to_error(f"no route to {route.towards}"))
                continue
            metric = self._metrics.metric_of(route.generation)
            if not metric and route.destination.version == 6:
                metric = _IPV6_DEFAULT_METRIC
            message = self._encode(RTM_NEWROUTE, route.destination, next_hop, metric, _source_for(route, own))
            encoded.append(EncodedRoute(route.destination, metric, message))
        return encoded

    async def send(self, routes: Sequence[EncodedRoute]) -> list[Answer]:
        """Add or replace routes that were encoded earlier."""
        async with self._changing:
            installed = await self._installed_metrics()
            metrics = [installed.setdefault(route.destination, set()) for route in routes]
            for route, in_use in zip(routes, metrics, strict=True):
                in_use.add(route.metric)
            refusals = await self._requests.execute([route.message for route in routes])
            # The old route goes after the new one exists, so the routing daemon never withdraws the prefix.
            failures = await self._delete_except(
                {
                    route.destination: route.metric
                    for route, in_use, refusal in zip(routes, metrics, refusals, strict=True)
                    if refusal is None and len(in_use) > 1
                }
            )
        return [
            refusal.to_error(f"cannot add the route to {to}") if refusal else failures.get(to)
            for (to, _, _), refusal in zip(routes, refusals, strict=True)
        ]

    async def delete(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        """Delete the client routes to these destinations, whatever their metrics. Raises KernelError."""
        async with self._changing:
            failures = await self._delete_except(dict.fromkeys(destinations))
        return tuple(map(failures.get, destinations))

    async def _delete_except(self, kept: Mapping[Destination, int | None]) -> dict[Destination, KernelError]:
        """Delete each destination's routes, except the one with the given metric. Returns the failures."""
        installed = await self._installed_metrics()
        stale = [
            (destination, metric)
            for destination, current in kept.items()
            for metric in sorted(installed.get(destination, ()))
            if metric != current
        ]
        refusals = await self._requests.execute(
            [
                self._encode(RTM_DELROUTE, destination, None, metric)
                async for destination, metric in paced(stale)
            ]
        )
        failures = {}
        for (destination, metric), refusal in zip(stale, refusals, strict=True):
            if refusal is not None and refusal.errno != errno.ESRCH:
                failures[destination] = refusal.to_error(f"cannot delete the route to {destination}")
                continue
            installed[destination].discard(metric)
            if not installed[destination]:
                del installed[destination]
        return failures

    async def _own_addresses(self) -> list[IpAddress]:
        return await self._requests.dump(
            _encode_address_dump(), _decode_own_address, what="cannot list addresses"
        )

    async def overlaps(self, routes: Sequence[ClientRoute]) -> dict[Destination, Network]:
        """Return the unleased destinations that overlap a network of the gateway, each with that network.

        Raises:
            KernelError: the gateway's addresses cannot be listed.
        """
        claimed = {
            route.destination: network_of(route.destination) for route in routes if not route.is_leased
        }
        if not claimed:
            return {}
        request = _encode_address_dump()
        attached = await self._requests.dump(request, decode_attached_network, what="cannot list addresses")
        return {
            destination: own
            for destination, network in claimed.items()
            for own in attached
            if network.version == own.version and network.overlaps(own)
        }

    async def dump(self) -> tuple[Destination, ...]:
        """Return the destinations of all client routes. Raises KernelError."""
        return tuple(await self.generations())

    async def present(self) -> Container[Destination]:
        """Like `dump`, but without holding up changes, which it may or may not show. Raises KernelError."""
        return await self._read_metrics()

    async def generations(self) -> dict[Destination, int]:
        """Read the generation of each client route from the kernel. Raises KernelError."""
        async with self._changing:
            self._installed = await self._read_metrics()
            return {
                destination: max(map(self._metrics.generation_of, metrics))
                for destination, metrics in self._installed.items()
            }

    async def _installed_metrics(self) -> dict[Destination, set[int]]:
        if self._installed is None:
            self._installed = await self._read_metrics()
        return self._installed

    async def _read_metrics(self) -> dict[Destination, set[int]]:
        def decode(buffer: memoryview, start: int, end: int) -> tuple[Destination, int] | None:
            destination = decode_own_route(buffer, start, end, protocol=self._protocol, table=self._table)
            if destination is None:
                return None
            _, attributes = _decode_route(buffer, start, end)
            return destination, int.from_bytes(attributes.get(_RTA_PRIORITY, b""), sys.byteorder)

        found: list[tuple[Destination, int]] = []
        for family in (AF_INET, AF_INET6):
            header = _RTMSG.pack(family, 0, 0, 0, 0, self._protocol, 0, 0, 0)
            request = _encode(RTM_GETROUTE, header, [(_RTA_TABLE, _NUMBER.pack(self._table))])
            try:
                found += await self._requests.dump(request, decode, what="cannot list routes")
            except KernelError as error:
                # Strict dumps fail like this for a table that was never used, or without IPv6.
                if error.errno not in (errno.ENOENT, errno.EOPNOTSUPP, errno.EAFNOSUPPORT):
                    raise
        metrics: dict[Destination, set[int]] = {}
        for destination, metric in found:
            if self._metrics.is_of_client(metric):
                metrics.setdefault(destination, set()).add(metric)
        return metrics

    def _encode(
        self,
        message_type: int,
        destination: Destination,
        next_hop: NextHop | None,
        metric: int | None = None,
        source: IpAddress | None = None,
    ) -> bytearray:
        network = network_of(destination)
        address = network.network_address
        attributes = [
            (_RTA_DST, address.packed),
            (_RTA_TABLE, _NUMBER.pack(self._table)),
            (_RTA_PRIORITY, _NUMBER.pack(self._metrics.lowest if metric is None else metric)),
        ]
        flags = 0
        if next_hop is None:
            scope = _SCOPE_ANY
        else:
            flags = NLM_F_CREATE | NLM_F_REPLACE
            attributes.append((_RTA_OIF, _NUMBER.pack(next_hop.interface_index)))
            # Omit a gateway of the other address family. XFRM replaces the next hop anyway.
            gateway = next_hop.gateway
            if gateway is not None and gateway.version == address.version:
                attributes.append((_RTA_GATEWAY, gateway.packed))
                scope = _SCOPE_UNIVERSE
            else:
                scope = _SCOPE_LINK if address.version == 4 else _SCOPE_UNIVERSE
            if source is not None:
                attributes.append((_RTA_PREFSRC, source.packed))
        family, prefix_bits = family_of(address), network.prefixlen
        header = _RTMSG.pack(family, prefix_bits, 0, 0, 0, self._protocol, scope, _RTN_UNICAST, 0)
        return _encode(message_type, header, attributes, flags=flags)


def _encode(
    message_type: int, header: bytes, attributes: Sequence[tuple[int, bytes]], *, flags: int = 0
) -> bytearray:
    """Encode a request. Each attribute value must be a multiple of four bytes long."""
    parts = [header]
    for kind, value in attributes:
        parts += (_ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), kind), value)
    body = b"".join(parts)
    return bytearray(HEADER.pack(HEADER.size + len(body), message_type, flags | NLM_F_REQUEST, 0, 0) + body)


def _encode_address_dump() -> bytearray:
    header = HEADER.pack(HEADER.size + _IFADDRMSG.size, _RTM_GETADDR, NLM_F_REQUEST, 0, 0)
    return bytearray(header + bytes(_IFADDRMSG.size))


def encode_lookup(address: IpAddress, *, tells_route: bool = False) -> bytearray:
    """Encode an RTM_GETROUTE for an address's next hop, or with `tells_route` for its table entry."""
    flags = _RTM_F_FIB_MATCH if tells_route else 0
    header = _RTMSG.pack(family_of(address), address.max_prefixlen, 0, 0, 0, 0, 0, 0, flags)
    return _encode(RTM_GETROUTE, header, [(_RTA_DST, address.packed)])


def decode_next_hop(buffer: bytes | bytearray | memoryview, start: int, end: int) -> NextHop:
    """Decode the answer to a lookup.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    _, attributes = _decode_route(buffer, start, end)
    try:
        gateway = attributes.get(_RTA_GATEWAY)
        (interface_index,) = struct.unpack("=I", attributes.get(_RTA_OIF, bytes(4)))
        return NextHop(interface_index, None if gateway is None else _address(gateway))
    except struct.error as error:
        raise NetlinkFormatError("attribute of a route has a wrong length") from error


def decode_default_interface(buffer: bytes | bytearray | memoryview, start: int, end: int) -> int:
    """Decode a `tells_route` lookup. Returns the interface if a default route matched, otherwise 0.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    (_, prefix_bits, *_), attributes = _decode_route(buffer, start, end)
    if prefix_bits:
        return 0
    interface = attributes.get(_RTA_OIF, bytes(4))
    if len(interface) != 4:
        raise NetlinkFormatError("attribute of a route has a wrong length")
    return int.from_bytes(interface, sys.byteorder)


def decode_own_route(
    buffer: bytes | bytearray | memoryview, start: int, end: int, *, protocol: int, table: int
) -> Destination | None:
    """Decode a route of a dump. None if it is not of this protocol and table.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    header, attributes = _decode_route(buffer, start, end)
    _, prefix_bits, _, _, header_table, route_protocol, _, _, _ = header
    destination = attributes.get(_RTA_DST)
    if destination is None or route_protocol != protocol:
        return None
    try:
        (route_table,) = struct.unpack("=I", attributes.get(_RTA_TABLE, struct.pack("=I", header_table)))
    except struct.error as error:
        raise NetlinkFormatError("attribute of a route has a wrong length") from error
    return destination_of(_network(destination, prefix_bits)) if route_table == table else None


def decode_attached_network(buffer: bytes | bytearray | memoryview, start: int, end: int) -> Network | None:
    """Decode an RTM_NEWADDR message into the address's network. Returns None if it has no address.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    if end - start < _IFADDRMSG.size:
        raise NetlinkFormatError("address is truncated")
    _, prefix_bits, _, _, _ = _IFADDRMSG.unpack_from(buffer, start)
    # On a point-to-point link, IFA_ADDRESS is the peer's address and IFA_LOCAL is the local one.
    for kind, value, value_end in split_attributes(buffer, start + _IFADDRMSG.size, end):
        if kind == _IFA_ADDRESS:
            return _network(bytes(buffer[value:value_end]), prefix_bits)
    return None


def _decode_own_address(buffer: memoryview, start: int, end: int) -> IpAddress | None:
    """Decode an RTM_NEWADDR message. None unless the address is global and usable as a source."""
    if end - start < _IFADDRMSG.size:
        raise NetlinkFormatError("address is truncated")
    _, _, flags, scope, _ = _IFADDRMSG.unpack_from(buffer, start)
    attributes = {
        kind: bytes(buffer[value:value_end])
        for kind, value, value_end in split_attributes(buffer, start + _IFADDRMSG.size, end)
    }
    packed = attributes.get(_IFA_LOCAL) or attributes.get(_IFA_ADDRESS)
    return (
        None if packed is None or scope != _SCOPE_UNIVERSE or flags & _IFA_F_TENTATIVE else _address(packed)
    )


def _source_for(route: ClientRoute, own: Sequence[IpAddress]) -> IpAddress | None:
    """Return an address of this host that the site's policies cover, as charon does for its own routes.

    Local programs would otherwise use the outer address, and their packets would leave unencrypted.
    """
    version = route.destination.version
    networks = [each for each in route.sources if each.version == version and each.prefixlen]
    return next((address for address in own if any(address in each for each in networks)), None)


def _decode_route(
    buffer: bytes | bytearray | memoryview, start: int, end: int
) -> tuple[tuple[int, ...], dict[int, bytes]]:
    if end - start < _RTMSG.size:
        raise NetlinkFormatError("route is truncated")
    attributes = {
        kind: bytes(buffer[value:value_end])
        for kind, value, value_end in split_attributes(buffer, start + _RTMSG.size, end)
    }
    return _RTMSG.unpack_from(buffer, start), attributes


def _network(packed: bytes, prefix_bits: int) -> Network:
    address = _address(packed)
    if prefix_bits > address.max_prefixlen:
        raise NetlinkFormatError("network has an impossible prefix")
    return ipaddress.ip_network((address, prefix_bits), strict=False)


def _address(packed: bytes) -> IpAddress:
    if len(packed) == 4:
        return IPv4Address(packed)
    if len(packed) == 16:
        return IPv6Address(packed)
    raise NetlinkFormatError("address of a route has a wrong length")
