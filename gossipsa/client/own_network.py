"""This computer's own address, after it changed its network while its gateway was dead.

strongSwan goes on with the old address until its gateway answers at the new one. If that is dead, it never
does, and nothing sent from the old address would arrive.
"""

from __future__ import annotations

import socket
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import suppress
from ipaddress import IPv4Address
from pathlib import Path

import msgspec
import trio

from gossipsa.backends.kernel.host_addresses import HostAddress, read_host_addresses
from gossipsa.backends.kernel.xfrm.netlink import NETLINK_ROUTE
from gossipsa.backends.kernel.xfrm.request_socket import NetlinkSocket
from gossipsa.client.connection import Connection
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint, IpAddress

_GROUPS = (5, 9)
"""RTNLGRP_IPV4_IFADDR and RTNLGRP_IPV6_IFADDR."""
_RECEIVE_BUFFER_BYTES = 1 << 18
_GATHER_S = 0.2
"""Addresses and routes change together."""
_ROUTES = {4: Path("/proc/net/route"), 6: Path("/proc/net/ipv6_route")}
_REJECT = 0x0200
"""RTF_REJECT."""


def open_changes() -> NetlinkSocket:
    """A socket that hears of changes of addresses. Raises KernelError without CAP_NET_ADMIN."""
    return NetlinkSocket(NETLINK_ROUTE, receive_buffer_bytes=_RECEIVE_BUFFER_BYTES, groups=_GROUPS)


async def follow_changes(changes: NetlinkSocket, tell: Callable[[], Awaitable[None]]) -> None:
    """Tell of each change until cancelled."""
    while True:
        # If some were lost, there were some.
        with suppress(OSError, KernelError):
            await changes.receive()
        await trio.sleep(_GATHER_S)
        await tell()


def with_present_addresses(
    connections: Collection[Connection], *, look: Callable[[IpAddress, Collection[str]], IpAddress]
) -> Iterator[Connection]:
    """Connections from where this computer is now.

    Args:
        look: see `present_address`; asked once for each address.
    """
    # Those of one connection are no way out for another one either.
    inner = {address for connection in connections for address in connection.inner}
    present: dict[IpAddress, IpAddress] = {}
    for connection in connections:
        known = connection.local
        if known.address not in present:
            present[known.address] = look(known.address, inner)
        yield msgspec.structs.replace(connection, local=Endpoint(present[known.address], known.port))


def present_address(known: IpAddress, inner: Collection[str]) -> IpAddress:
    """The address itself, as long as this computer has it; else the one that leads to others now.

    Args:
        inner: addresses behind gateways.
    """
    if _has(known):
        return known
    try:
        interface = _interface_of_default_route(known.version)
        return (
            address_towards_others(read_host_addresses(), interface, version=known.version, inner=inner)
            or known
        )
    except (OSError, KernelError):
        return known


def address_towards_others(
    host: Collection[HostAddress], interface: int, *, version: int, inner: Collection[str]
) -> IpAddress | None:
    """The first address of an interface that is not one behind a gateway."""
    return next(
        (
            each.address
            for each in host
            if each.interface == interface
            and each.address.version == version
            and str(each.address) not in inner
        ),
        None,
    )


def default_interface(routes: str, *, version: int) -> str:
    """The interface to which a table of /proc/net sends what is for anybody; empty if there is none."""
    found = []
    for line in routes.splitlines():
        fields = line.split()
        if version == 4 and fields[1:2] == ["00000000"] and fields[7:8] == ["00000000"]:
            found.append((int(fields[6]), int(fields[3], 16), fields[0]))
        elif version == 6 and fields[:2] == ["0" * 32, "00"]:
            found.append((int(fields[5], 16), int(fields[8], 16), fields[9]))
    return min(((metric, name) for metric, flags, name in found if not flags & _REJECT), default=(0, ""))[1]


def _interface_of_default_route(version: int) -> int:
    """Raises OSError if there is none."""
    return socket.if_nametoindex(default_interface(_ROUTES[version].read_text(), version=version))


def _has(address: IpAddress) -> bool:
    family = socket.AF_INET if isinstance(address, IPv4Address) else socket.AF_INET6
    with socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as probe:
        try:
            probe.bind((str(address), 0))
        except OSError:
            return False
        return True
