"""Finds the client's current address if it has changed networks while its gateway was dead.

strongSwan keeps reporting the old address until the gateway answers on the new one, which a dead gateway
never does. Packets that the agent sent from the old address would be lost.
"""

import socket
from collections.abc import Awaitable, Callable, Collection, Iterator
from ipaddress import IPv4Address
from pathlib import Path

import msgspec

from gossipsa.agent.connection import Connection
from gossipsa.backends.kernel.host_addresses import HostAddress, read_host_addresses
from gossipsa.backends.netlink.changes import ADDRESSES, next_change, subscribe
from gossipsa.backends.netlink.sockets import NetlinkSocket
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint, IpAddress

_GATHER_S = 0.2
"""Delay after an address change, so that the accompanying route changes are complete."""
_ROUTES = {4: Path("/proc/net/route"), 6: Path("/proc/net/ipv6_route")}
_REJECT = 0x0200
"""RTF_REJECT."""


def open_changes() -> NetlinkSocket:
    """Open a netlink socket that receives address changes. Raises KernelError without CAP_NET_ADMIN."""
    return subscribe(ADDRESSES)


async def follow_changes(changes: NetlinkSocket, tell: Callable[[], Awaitable[None]]) -> None:
    """Call `tell` after each address change, until cancelled."""
    while True:
        await next_change(changes, gather_s=_GATHER_S)
        await tell()


def with_present_addresses(
    connections: Collection[Connection], *, look: Callable[[IpAddress, Collection[str]], IpAddress]
) -> Iterator[Connection]:
    """Yield the connections with their local addresses brought up to date.

    Args:
        look: `present_address` or an equivalent. It is called once per distinct address.
    """
    # No connection may use any connection's virtual IP as its outer address.
    inner = {address for connection in connections for address in connection.inner}
    present: dict[IpAddress, IpAddress] = {}
    for connection in connections:
        known = connection.local
        if known.address not in present:
            present[known.address] = look(known.address, inner)
        yield msgspec.structs.replace(connection, local=Endpoint(present[known.address], known.port))


def present_address(known: IpAddress, inner: Collection[str]) -> IpAddress:
    """Return `known` if this host still has it, or else an address of the default route's interface.

    Args:
        inner: virtual IPs, which are never chosen.
    """
    if _has(known):
        return known
    try:
        interface = _interface_of_default_route(known.version)
        return (
            address_towards_others(read_host_addresses(), interface, version=known.version, inner=inner)
            or known
        )
    except OSError, KernelError:
        return known


def address_towards_others(
    host: Collection[HostAddress], interface: int, *, version: int, inner: Collection[str]
) -> IpAddress | None:
    """Return an interface's first address of this IP version that is not a virtual IP."""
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
    """Return the default route's interface in a /proc/net routing table, or an empty string."""
    found = []
    for line in routes.splitlines():
        fields = line.split()
        if version == 4 and fields[1:2] == ["00000000"] and fields[7:8] == ["00000000"]:
            found.append((int(fields[6]), int(fields[3], 16), fields[0]))
        elif version == 6 and fields[:2] == ["0" * 32, "00"]:
            found.append((int(fields[5], 16), int(fields[8], 16), fields[9]))
    return min(((metric, name) for metric, flags, name in found if not flags & _REJECT), default=(0, ""))[1]


def _interface_of_default_route(version: int) -> int:
    """Return the index of the default route's interface. Raises OSError if there is none."""
    return socket.if_nametoindex(default_interface(_ROUTES[version].read_text(), version=version))


def _has(address: IpAddress) -> bool:
    family = socket.AF_INET if isinstance(address, IPv4Address) else socket.AF_INET6
    with socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as probe:
        try:
            probe.bind((str(address), 0))
        except OSError:
            return False
        return True
