"""Lists, adds and removes the addresses of this host's interfaces, and their host routes.

A service address is added as a /32 or /128, so that it creates no network route and the kernel does not pick
it as a source address. For the same reason, an IPv6 address is marked deprecated. Duplicate address detection
is off (`nodad`), because it takes a second and the mesh has already decided which gateway holds the address.

The address's metric decreases each time it moves. Routers can thus prefer the newer of two announcements, and
a restarted gossipsa can recover the epoch in which the host took the address.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from ipaddress import ip_network
from typing import NamedTuple

from gossipsa.backends._netlink import rtnl
from gossipsa.backends._netlink.addresses import list_addresses
from gossipsa.backends._netlink.framing import NETLINK_ROUTE, NLM_F_CREATE, NLM_F_REPLACE, NetlinkRefusal
from gossipsa.backends._netlink.links import IFF_UP
from gossipsa.backends._netlink.routes import (
    TableRoute,
    decode_next_hop,
    encode_lookup,
    encode_route,
    list_routes,
)
from gossipsa.backends._netlink.sockets import RequestSocket
from gossipsa.backends.kernel.xfrm.uapi import family_of
from gossipsa.errors import GossipsaError, KernelError
from gossipsa.identifiers import Epoch, IpAddress

_IFA_F_NODAD = 0x02
_IFA_F_NOPREFIXROUTE = 0x200
_DEPRECATED_FOREVER = {"ifa_preferred": 0, "ifa_valid": 0xFFFFFFFF}
METRIC_FIRST = 10_000_000
"""The metric at epoch 0. It fits OSPF's 24 bits."""
_METRIC_LAST = 1_000_000


def metric_of(epoch: Epoch) -> int:
    """Return the metric for an epoch: lower for newer epochs, and outside the range of client routes."""
    return max(METRIC_FIRST - epoch.counter, _METRIC_LAST)


class PlacedAddress(NamedTuple):
    """An address, and the index of its interface."""

    address: IpAddress
    interface: int
    has_network: bool
    """False for a /32 or /128 address, such as a service address."""
    metric: int

    @property
    def counter(self) -> int:
        """The counter of the epoch in which the address was taken; 0 if gossipsa did not add it."""
        return METRIC_FIRST - self.metric if _METRIC_LAST <= self.metric <= METRIC_FIRST else 0


class HostAddresses:
    """Manages the host's addresses through an rtnetlink socket."""

    def __init__(self, *, timeout_s: float = 5.0) -> None:
        self._requests = RequestSocket(NETLINK_ROUTE, timeout_s=timeout_s)

    def close(self) -> None:
        self._requests.close()

    async def listed(self) -> list[PlacedAddress]:
        """Return all addresses of the host. Raises KernelError."""
        return [
            PlacedAddress(
                each.address, each.interface, each.prefix_bits < each.address.max_prefixlen, each.metric
            )
            for each in await list_addresses(self._requests)
        ]

    async def among(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        """Return the candidates that the host has. Raises KernelError."""
        listed = {placed.address: placed for placed in await self.listed()}
        return tuple(listed[address] for address in candidates if address in listed)

    async def interface_towards(self, address: IpAddress) -> int:
        """Return the index of the interface whose network contains an address. Raises KernelError."""
        (found,) = await self._requests.ask([encode_lookup(address)], decode_next_hop)
        if isinstance(found, NetlinkRefusal) or found.gateway is not None:
            raise KernelError(
                f"{address} is not in the network of any interface; set `[addresses] interface`",
                errno=errno.ENETUNREACH,
            )
        return found.interface_index

    async def add(self, address: IpAddress, interface: int, epoch: Epoch) -> None:
        """Add an address to an interface, without a prefix route. Raises KernelError."""
        is_ipv6 = address.version == 6
        request = rtnl.request(
            "RTM_NEWADDR",
            NLM_F_CREATE | NLM_F_REPLACE,
            **_host_address(address, interface),
            IFA_FLAGS=_IFA_F_NOPREFIXROUTE | (_IFA_F_NODAD if is_ipv6 else 0),
            IFA_CACHEINFO=_DEPRECATED_FOREVER if is_ipv6 else None,
            IFA_RT_PRIORITY=metric_of(epoch),
        )
        await self._execute(request, f"cannot add {address}", done=errno.EEXIST)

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
        for placed in await self.listed():
            if placed.address == address:
                request = rtnl.request("RTM_DELADDR", **_host_address(address, placed.interface))
                await self._execute(request, f"cannot remove {address}", done=errno.EADDRNOTAVAIL)

    async def make_device(self, name: str) -> None:
        """Create a dummy device unless it exists, and bring it up. Raises KernelError."""
        dummy = {"attrs": [("IFLA_INFO_KIND", "dummy")]}
        request = rtnl.request(
            "RTM_NEWLINK", NLM_F_CREATE, flags=IFF_UP, change=IFF_UP, IFLA_IFNAME=name, IFLA_LINKINFO=dummy
        )
        await self._execute(request, f"cannot create the device {name}", done=errno.EEXIST)

    async def route(
        self, address: IpAddress, interface: int, *, protocol: int, table: int, metric: int
    ) -> None:
        """Replace the host route to an address, which a routing daemon announces. Raises KernelError."""
        await self.unroute(address, protocol=protocol, table=table)
        route = TableRoute(table, ip_network(address), interface, metric, protocol=protocol)
        await self._execute(encode_route(route, present=True), f"cannot add a route to {address}")

    async def is_routed(self, placed: PlacedAddress, *, protocol: int, table: int) -> bool:
        """Tell whether the route that `route` adds is there. Raises KernelError."""
        routes = await list_routes(
            self._requests, placed.address.version, table=table, protocol=protocol, interface=placed.interface
        )
        return ip_network(placed.address) in (route.destination for route in routes)

    async def unroute(self, address: IpAddress, *, protocol: int, table: int) -> None:
        """Delete all of gossipsa's host routes to an address. Raises KernelError."""
        request = encode_route(TableRoute(table, ip_network(address), protocol=protocol), present=False)
        while await self._execute(request, f"cannot delete the route to {address}", done=errno.ESRCH):
            pass

    async def _execute(self, request: bytearray, what: str, *, done: int | None = None) -> bool:
        """Returns False for the error number `done`, which means that there was nothing to do."""
        (refusal,) = await self._requests.execute([request])
        if refusal is not None and refusal.errno != done:
            raise refusal.to_error(what)
        return refusal is None


def interface_index(name: str) -> int:
    """Return the index of a named interface. Raises KernelError."""
    try:
        return socket.if_nametoindex(name)
    except OSError as error:
        raise KernelError(f'there is no interface "{name}"', errno=error.errno or 0) from None


def has_interface(index: int) -> bool:
    """Tell whether an interface with this index exists."""
    try:
        socket.if_indextoname(index)
    except OSError:
        return False
    return True


def _host_address(address: IpAddress, interface: int) -> dict[str, object]:
    fields = {"family": family_of(address), "prefixlen": address.max_prefixlen, "index": interface}
    return {**fields, "IFA_LOCAL": address, "IFA_ADDRESS": address}
