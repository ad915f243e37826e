"""Lists, adds and removes the addresses of this host's interfaces, and their host routes.

Unless a group gives it a prefix, a service address is added as a /32 or /128, so that it creates no network
route and the kernel does not pick it as a source address. For the same reason, an IPv6 address is marked
deprecated. Duplicate address detection is off (`nodad`), because it takes a second and the mesh has already
decided which gateway holds the address.

The address's metric decreases each time it moves. Routers can thus prefer the newer of two announcements, and
a restarted gossipsa can recover the epoch in which the host took the address.
"""

import errno
import socket
import struct
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from ipaddress import ip_network
from typing import NamedTuple

from gossipsa.backends.addresses.neighbours import Announcer
from gossipsa.backends.kernel.xfrm.codec.uapi import family_of
from gossipsa.backends.netlink import rtnl
from gossipsa.backends.netlink.addresses import IFA_F_SECONDARY, AddressEntry, list_addresses
from gossipsa.backends.netlink.framing import NETLINK_ROUTE, NLM_F_CREATE, NLM_F_REPLACE, encode_request
from gossipsa.backends.netlink.links import IFF_UP
from gossipsa.backends.netlink.routes import (
    TableRoute,
    encode_route,
    list_routes,
)
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.errors import GossipsaError, KernelError
from gossipsa.identifiers import Epoch, IpAddress

_IFA_F_NODAD = 0x02
_IFA_F_NOPREFIXROUTE = 0x200
_RTM_SETLINK, _IFLA_AF_SPEC, _IFLA_INET_CONF, _PROMOTE_SECONDARIES = 19, 26, 1, 20
_RT_TABLE_LOCAL, _RTN_LOCAL, _LOCAL_ROUTE_S = 255, 2, 30
_DEPRECATED_FOREVER = {"ifa_preferred": 0, "ifa_valid": 0xFFFFFFFF}
METRIC_FIRST = 10_000_000
"""The metric at epoch 0. It fits OSPF's 24 bits."""
_METRIC_LAST = 1_000_000


def metric_of(epoch: Epoch) -> int:
    """Return the metric for an epoch: lower for newer epochs, and outside the range of client routes."""
    return max(METRIC_FIRST - epoch.counter, _METRIC_LAST)


def is_floating(metric: int) -> bool:
    """True for the metric of an address that gossipsa has added."""
    return _METRIC_LAST <= metric <= METRIC_FIRST


class PlacedAddress(NamedTuple):
    """An address, and the index of its interface."""

    address: IpAddress
    interface: int
    has_network: bool
    """False for a /32 or /128 address, such as a service address."""
    metric: int

    @classmethod
    def of(cls, entry: AddressEntry) -> PlacedAddress:
        return cls(
            entry.address, entry.interface, entry.prefix_bits < entry.address.max_prefixlen, entry.metric
        )

    @property
    def counter(self) -> int:
        """The counter of the epoch in which the address was taken; 0 if gossipsa did not add it."""
        return METRIC_FIRST - self.metric if is_floating(self.metric) else 0


class HostAddresses:
    """Manages the host's addresses through an rtnetlink socket."""

    def __init__(self, *, timeout_s: float = 5.0) -> None:
        self.requests = RequestSocket(NETLINK_ROUTE, timeout_s=timeout_s)
        self.neighbours = Announcer()

    def close(self) -> None:
        self.requests.close()
        self.neighbours.close()

    async def listed(self) -> list[PlacedAddress]:
        """Return all addresses of the host. Raises KernelError."""
        return list(map(PlacedAddress.of, await list_addresses(self.requests)))

    async def among(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        """Return the candidates that the host has. Raises KernelError."""
        listed = {placed.address: placed for placed in await self.listed()}
        return tuple(listed[address] for address in candidates if address in listed)

    async def add(self, address: IpAddress, interface: int, epoch: Epoch, *, prefix_bits: int = 0) -> None:
        """Add an address to an interface. Only an IPv4 prefix gets a route. Raises KernelError."""
        is_ipv6 = address.version == 6
        has_route = not is_ipv6 and 0 < prefix_bits < address.max_prefixlen
        request = rtnl.request(
            "RTM_NEWADDR",
            NLM_F_CREATE | NLM_F_REPLACE,
            **_host_address(address, interface, prefix_bits),
            IFA_FLAGS=(0 if has_route else _IFA_F_NOPREFIXROUTE) | (_IFA_F_NODAD if is_ipv6 else 0),
            IFA_CACHEINFO=_DEPRECATED_FOREVER if is_ipv6 else None,
            IFA_RT_PRIORITY=metric_of(epoch),
        )
        await self.execute(request, f"cannot add {address}", done=errno.EEXIST)
        if is_ipv6:
            await self.requests.execute([_encode_local_route(address, interface, present=True)])

    @asynccontextmanager
    async def adding(self, address: IpAddress, interface: int, epoch: Epoch) -> AsyncIterator[None]:
        """Add an address, and remove it again if the block that announces it fails. Raises KernelError.

        Another gateway takes the address after such a failure, so it must not remain here. An address that
        the host already had stays, because clients are using it.
        """
        was_here = await self.among((address,))
        await self.add(address, interface, epoch)
        try:
            yield
        except GossipsaError:
            if not was_here:
                await self.remove(address)
            raise

    async def remove(self, address: IpAddress) -> None:
        """Remove an address from every interface that has it. Raises KernelError."""
        for entry in await list_addresses(self.requests):
            if entry.address == address and entry.prefix_bits == address.max_prefixlen:
                await self.delete(entry)

    async def delete(self, entry: AddressEntry) -> None:
        """Remove one address of one interface. Raises KernelError."""
        what = f"cannot remove {entry.address}"
        if entry.address.version == 4 and entry.prefix_bits < 32 and not entry.flags & IFA_F_SECONDARY:
            # The kernel would otherwise delete the subnet's other addresses too.
            await self.execute(_encode_promotion(entry.interface), what)
        request = rtnl.request(
            "RTM_DELADDR", **_host_address(entry.address, entry.interface, entry.prefix_bits)
        )
        await self.execute(request, what, done=errno.EADDRNOTAVAIL)
        if entry.address.version == 6:
            await self.requests.execute([_encode_local_route(entry.address, entry.interface, present=False)])

    async def make_device(self, name: str) -> None:
        """Create a dummy device unless it exists, and bring it up. Raises KernelError."""
        dummy = {"attrs": [("IFLA_INFO_KIND", "dummy")]}
        request = rtnl.request(
            "RTM_NEWLINK", NLM_F_CREATE, flags=IFF_UP, change=IFF_UP, IFLA_IFNAME=name, IFLA_LINKINFO=dummy
        )
        await self.execute(request, f"cannot create the device {name}", done=errno.EEXIST)

    async def route(
        self, address: IpAddress, interface: int, *, protocol: int, table: int, metric: int
    ) -> None:
        """Replace the host route to an address, which a routing daemon announces. Raises KernelError.

        The new route comes first. Routers would follow a withdrawal, however short, and drop the packets.
        """
        route = TableRoute(table, ip_network(address), interface, metric, protocol=protocol)
        await self.execute(encode_route(route, present=True), f"cannot add a route to {address}")
        for each in await list_routes(self.requests, address.version, table=table, protocol=protocol):
            if each.destination == route.destination and each.metric != metric:
                request = encode_route(route._replace(interface=0, metric=each.metric), present=False)
                await self.execute(request, f"cannot delete the route to {address}", done=errno.ESRCH)

    async def is_routed(self, placed: PlacedAddress, *, protocol: int, table: int) -> bool:
        """Tell whether the route that `route` adds is there. Raises KernelError."""
        routes = await list_routes(
            self.requests, placed.address.version, table=table, protocol=protocol, interface=placed.interface
        )
        return ip_network(placed.address) in (route.destination for route in routes)

    async def unroute(self, address: IpAddress, *, protocol: int, table: int) -> None:
        """Delete all of gossipsa's host routes to an address. Raises KernelError."""
        request = encode_route(TableRoute(table, ip_network(address), protocol=protocol), present=False)
        while await self.execute(request, f"cannot delete the route to {address}", done=errno.ESRCH):
            pass

    async def execute(self, request: bytearray, what: str, *, done: int | None = None) -> bool:
        """Send a request. Returns False for the error `done` (nothing to do). Raises KernelError."""
        (refusal,) = await self.requests.execute([request])
        if refusal is not None and refusal.errno != done:
            raise refusal.to_error(what)
        return refusal is None


def interface_index(name: str) -> int:
    """Return the index of a named interface. Raises KernelError."""
    try:
        return socket.if_nametoindex(name)
    except OSError as error:
        raise KernelError(f'there is no interface "{name}"', errno=error.errno or 0) from None


def _encode_local_route(address: IpAddress, interface: int, *, present: bool) -> bytearray:
    """Encode a route that delivers a new IPv6 address's packets to this host, and soon expires.

    Even with `nodad`, Linux adds its own from a work queue. During a takeover that can take seconds, in
    which the host forwards the clients' packets back to the link. A refusal costs only that time.
    """
    return rtnl.request(
        "RTM_NEWROUTE" if present else "RTM_DELROUTE",
        NLM_F_CREATE if present else 0,
        family=socket.AF_INET6,
        dst_len=address.max_prefixlen,
        table=_RT_TABLE_LOCAL,
        type=_RTN_LOCAL,
        RTA_DST=address,
        RTA_OIF=interface,
        RTA_PRIORITY=METRIC_FIRST,
        RTA_EXPIRES=struct.pack("=I", _LOCAL_ROUTE_S),
    )


def _encode_promotion(interface: int) -> bytearray:
    """Turn on `promote_secondaries`. The sandbox forbids sysctl, and pyroute2 can only decode this."""
    nested = struct.pack("=6HI", 16, socket.AF_INET, 12, _IFLA_INET_CONF, 8, _PROMOTE_SECONDARIES, 1)
    return encode_request(_RTM_SETLINK, struct.pack("=4xI8x", interface), [(_IFLA_AF_SPEC, nested)])


def _host_address(address: IpAddress, interface: int, prefix_bits: int) -> dict[str, object]:
    fields = {
        "family": family_of(address),
        "prefixlen": prefix_bits or address.max_prefixlen,
        "index": interface,
    }
    return {**fields, "IFA_LOCAL": address, "IFA_ADDRESS": address}
