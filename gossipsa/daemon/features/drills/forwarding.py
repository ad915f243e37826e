"""Asks the kernel how it would forward a packet. This tells a routing fault from a firewall rule."""

import socket
from contextlib import suppress
from enum import IntEnum
from pathlib import Path

from gossipsa.backends.netlink import rtnl
from gossipsa.backends.netlink.framing import NetlinkRefusal
from gossipsa.backends.netlink.neighbours import NUD_FAILED, NUD_INCOMPLETE, neighbour_state
from gossipsa.backends.netlink.routes import (
    PROTOCOL_KERNEL,
    NextHop,
    TableRoute,
    decode_next_hop,
    decode_route,
    encode_lookup,
)
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.packets.ip import FAMILIES
from gossipsa.identifiers import IpAddress

LOCAL_TABLE = 255

_SETTINGS = Path("/proc/sys/net")
_STRICT = 1


class Obstacle(IntEnum):
    """Why the kernel does not forward a packet."""

    NONE = 0
    FORWARDING_OFF = 1
    NO_ROUTE = 2
    REVERSE_PATH = 3
    NO_NEIGHBOUR = 4
    """The next hop does not answer ARP or neighbour solicitations."""


async def find_obstacle(
    requests: RequestSocket, *, source: IpAddress, destination: IpAddress, interface: str
) -> Obstacle:
    """Return what stops a packet that arrives on an interface, apart from the firewall.

    Raises:
        KernelError, OSError: the kernel's answer is malformed, or the interface is gone.
    """
    version = source.version
    if _setting(f"ipv4/conf/{interface}/forwarding" if version == 4 else "ipv6/conf/all/forwarding") == 0:
        return Obstacle.FORWARDING_OFF
    lookup = rtnl.request(
        "RTM_GETROUTE",
        family=FAMILIES[version],
        dst_len=destination.max_prefixlen,
        src_len=source.max_prefixlen,
        RTA_DST=destination,
        RTA_SRC=source,
        RTA_IIF=socket.if_nametoindex(interface),
    )
    forwarded, local = await requests.ask([lookup, encode_lookup(destination)], decode_next_hop)
    if isinstance(forwarded, NetlinkRefusal):
        # The error number for a failed source check differs between kernel versions.
        mode = max(_setting(f"ipv4/conf/{name}/rp_filter") or 0 for name in ("all", interface))
        is_filtered = version == 4 and mode >= _STRICT and isinstance(local, NextHop)
        return Obstacle.REVERSE_PATH if is_filtered else Obstacle.NO_ROUTE
    state = await neighbour_state(requests, forwarded.interface_index, forwarded.gateway or destination)
    return Obstacle.NO_NEIGHBOUR if state & (NUD_INCOMPLETE | NUD_FAILED) else Obstacle.NONE


async def route_to(requests: RequestSocket, address: IpAddress) -> TableRoute | None:
    """Return the route that this host uses for an address. Raises KernelError."""
    (route,) = await requests.ask([encode_lookup(address, tells_route=True)], decode_route)
    return None if isinstance(route, NetlinkRefusal) else route


def is_local(route: TableRoute) -> bool:
    """True for the route that the kernel adds for one of this host's addresses.

    On a host without routing rules, an IPv4 lookup reports such a route as part of the main table.
    """
    return route.table == LOCAL_TABLE or (
        route.protocol == PROTOCOL_KERNEL and route.destination.num_addresses == 1
    )


def _setting(name: str) -> int | None:
    with suppress(OSError, ValueError):
        return int((_SETTINGS / name).read_text())
    return None
