"""Asks the kernel how it would forward a packet. This tells a routing fault from a firewall rule."""

from __future__ import annotations

import socket
import struct
from contextlib import suppress
from enum import IntEnum
from pathlib import Path

from gossipsa.backends.kernel.xfrm.netlink import NetlinkFormatError, NetlinkRefusal
from gossipsa.backends.kernel.xfrm.request_socket import RequestSocket
from gossipsa.backends.kernel.xfrm.routes import RTM_GETROUTE, NextHop, decode_next_hop, encode_lookup
from gossipsa.backends.kernel.xfrm.routing_messages import (
    FAMILIES,
    TableRoute,
    decode_route,
    encode_request,
    encode_route_match,
)
from gossipsa.identifiers import IpAddress

LOCAL_TABLE = 255
_PROTOCOL_KERNEL = 2

_SETTINGS = Path("/proc/sys/net")
_RTM_GETNEIGH = 30
_RTA_DST, _RTA_SRC, _RTA_IIF = 1, 2, 3
_NDA_DST = 1
_NUD_INCOMPLETE, _NUD_FAILED = 0x01, 0x20
_RTMSG = struct.Struct("=3B9x")
_NDMSG = struct.Struct("=B3xiH2x")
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
    header = _RTMSG.pack(FAMILIES[version], destination.max_prefixlen, source.max_prefixlen)
    index = struct.pack("=I", socket.if_nametoindex(interface))
    attributes = [(_RTA_DST, destination.packed), (_RTA_SRC, source.packed), (_RTA_IIF, index)]
    forwarded, local = await requests.ask(
        [encode_request(RTM_GETROUTE, header, attributes), encode_lookup(destination)], decode_next_hop
    )
    if isinstance(forwarded, NetlinkRefusal):
        # The error number for a failed source check differs between kernel versions.
        mode = max(_setting(f"ipv4/conf/{name}/rp_filter") or 0 for name in ("all", interface))
        is_filtered = version == 4 and mode >= _STRICT and isinstance(local, NextHop)
        return Obstacle.REVERSE_PATH if is_filtered else Obstacle.NO_ROUTE
    header = _NDMSG.pack(FAMILIES[version], forwarded.interface_index, 0)
    neighbour = [(_NDA_DST, (forwarded.gateway or destination).packed)]
    (state,) = await requests.ask([encode_request(_RTM_GETNEIGH, header, neighbour)], decode_neighbour_state)
    is_silent = isinstance(state, int) and state & (_NUD_INCOMPLETE | _NUD_FAILED)
    return Obstacle.NO_NEIGHBOUR if is_silent else Obstacle.NONE


async def route_to(requests: RequestSocket, address: IpAddress) -> TableRoute | None:
    """Return the route that this host uses for an address. Raises KernelError."""
    (route,) = await requests.ask([encode_route_match(address)], decode_route)
    return None if isinstance(route, NetlinkRefusal) else route


def is_local(route: TableRoute) -> bool:
    """True for the route that the kernel adds for one of this host's addresses.

    On a host without routing rules, an IPv4 lookup reports such a route as part of the main table.
    """
    return route.table == LOCAL_TABLE or (
        route.protocol == _PROTOCOL_KERNEL and route.destination.num_addresses == 1
    )


def decode_neighbour_state(buffer: memoryview, start: int, end: int) -> int:
    """Decode the NUD_ state of a neighbour. Raises NetlinkFormatError."""
    if end - start < _NDMSG.size:
        raise NetlinkFormatError("neighbour message is truncated")
    state: int = _NDMSG.unpack_from(buffer, start)[2]
    return state


def _setting(name: str) -> int | None:
    with suppress(OSError, ValueError):
        return int((_SETTINGS / name).read_text())
    return None
