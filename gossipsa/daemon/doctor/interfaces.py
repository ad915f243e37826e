"""The host's network interfaces: addresses with names, MTUs, and where the default route goes."""

import errno
import socket
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from pathlib import Path

import trio

from gossipsa.backends.kernel.host_addresses import read_host_addresses
from gossipsa.backends.netlink.framing import NETLINK_ROUTE, NetlinkRefusal
from gossipsa.backends.netlink.routes import decode_next_hop, encode_lookup
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.identifiers import IpAddress

_ROUTES = Path("/proc/net/route")
_IPV6_ROUTES = Path("/proc/net/ipv6_route")
_INTERFACES = Path("/sys/class/net")
_PRIVATE = tuple(
    map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"))
)
"""RFC 1918, RFC 6598 and RFC 4193. Python's `is_private` also counts the documentation ranges."""
_ANSWER_WAIT_S = 5.0
_NO_ROUTE = frozenset({errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EACCES, errno.EINVAL})
"""No route at all, or one of the kinds unreachable, prohibit and blackhole."""


@dataclass(frozen=True, slots=True, kw_only=True)
class InterfaceAddress:
    """An address of this host that other hosts may be able to reach."""

    address: IpAddress
    interface: str
    has_default_route: bool
    """True if the interface has a default route."""

    @property
    def is_private(self) -> bool:
        """True for a private address, which reaches the internet only through NAT."""
        return any(self.address in network for network in _PRIVATE)


def read_interface_addresses() -> tuple[InterfaceAddress, ...]:
    """The host's addresses, those on an interface with a default route first. Raises KernelError."""
    defaults = _default_interfaces()
    found = []
    for each in read_host_addresses():
        try:
            name = socket.if_indextoname(each.interface)
        except OSError:
            continue
        found.append(
            InterfaceAddress(address=each.address, interface=name, has_default_route=name in defaults)
        )
    return tuple(sorted(found, key=lambda one: (not one.has_default_route, one.address.version)))


def read_routers() -> tuple[tuple[IpAddress, str], ...]:
    """The next hops of the IPv4 routes in the main table, each with its interface."""
    found = (
        (ip_address(int(line[2], 16).to_bytes(4, sys.byteorder)), line[0])
        for line in _lines(_ROUTES)[1:]
        if len(line) > 2 and int(line[2], 16)
    )
    return tuple(dict.fromkeys(found))


def without_route(addresses: Sequence[IpAddress]) -> frozenset[IpAddress]:
    """The addresses to which the host has no usable route. Raises KernelError."""
    return trio.run(_without_route, addresses)


async def _without_route(addresses: Sequence[IpAddress]) -> frozenset[IpAddress]:
    with RequestSocket(NETLINK_ROUTE, timeout_s=_ANSWER_WAIT_S) as route:
        next_hops = await route.ask([encode_lookup(address) for address in addresses], decode_next_hop)
    return frozenset(
        address
        for address, next_hop in zip(addresses, next_hops, strict=True)
        if isinstance(next_hop, NetlinkRefusal) and next_hop.errno in _NO_ROUTE
    )


def mtu_of(interface: str) -> int | None:
    """The MTU of an interface; None if there is no such interface."""
    try:
        return int((_INTERFACES / interface / "mtu").read_text())
    except OSError, ValueError:
        return None


def _default_interfaces() -> frozenset[str]:
    names = set()
    for line in _lines(_ROUTES)[1:]:
        # Interface, destination, gateway, ..., mask: see proc(5).
        if len(line) > 7 and line[1] == line[7] == "00000000":
            names.add(line[0])
    for line in _lines(_IPV6_ROUTES):
        # Destination, its prefix length, ..., interface.
        if len(line) > 9 and line[0] == "0" * 32 and line[1] == "00" and line[9] != "lo":
            names.add(line[9])
    return frozenset(names)


def _lines(file: Path) -> list[list[str]]:
    try:
        return [line.split() for line in file.read_text().splitlines()]
    except OSError:
        return []
