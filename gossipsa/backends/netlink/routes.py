"""Adds, deletes, looks up and lists routes. A takeover needs a lookup and a route for each client."""

import errno
import struct
from typing import NamedTuple

from gossipsa.backends.netlink import rtnl
from gossipsa.backends.netlink.framing import (
    NLM_F_CREATE,
    NLM_F_REPLACE,
    Buffer,
    encode_request,
    split_payload,
)
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.packets.ip import FAMILIES
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress, IpNetwork

RTM_NEWROUTE, RTM_DELROUTE, RTM_GETROUTE = 24, 25, 26
MAIN_TABLE = 254
PROTOCOL_KERNEL, PROTOCOL_STATIC = 2, 4
_RTA_SRC, _RTA_IIF = 2, 3
CONFIGURED_PROTOCOLS = (3, 4, 9, 16)
"""Boot, static, router advertisement and DHCP. Routing daemons and moved clients can add very many routes."""
NO_SUCH_FAMILY = (errno.EOPNOTSUPP, errno.EAFNOSUPPORT)
RTMSG = struct.Struct("=8BI")
"""Family, prefix lengths of destination and source, TOS, table, protocol, scope, type, flags."""

_RTA_DST, _RTA_OIF, _RTA_GATEWAY, _RTA_PRIORITY, _RTA_PREFSRC, _RTA_TABLE = 1, 4, 5, 6, 7, 15
_RTN_UNICAST = 1
_SCOPE_UNIVERSE, _SCOPE_LINK, _SCOPE_ANY = 0, 253, 255
_RTM_F_LOOKUP_TABLE, _RTM_F_FIB_MATCH = 0x1000, 0x2000
_RTNH_F_LINKDOWN = 0x10
_number = struct.Struct("=I").pack


class TableRoute(NamedTuple):
    """A route in any table."""

    table: int
    destination: IpNetwork
    interface: int = 0
    metric: int = 0
    source: IpAddress | None = None
    """The preferred source address."""
    gateway: IpAddress | None = None
    protocol: int = PROTOCOL_STATIC
    is_link_down: bool = False
    """True if the kernel reports that no next hop has a carrier."""


class NextHop(NamedTuple):
    """Where the kernel sends packets for an address."""

    interface_index: int
    gateway: IpAddress | None
    """None if the address is on the link."""


async def list_routes(
    requests: RequestSocket, version: int, *, table: int = 0, protocol: int = 0, interface: int = 0
) -> list[TableRoute]:
    """Return the routes that match all filters but those that are 0. Raises KernelError.

    The kernel applies the filters, so a routing daemon's full table is not decoded.
    """
    request = rtnl.request(
        "RTM_GETROUTE", family=FAMILIES[version], proto=protocol, RTA_TABLE=table, RTA_OIF=interface or None
    )
    try:
        return await requests.dump(request, decode_route, what="cannot list routes")
    except KernelError as error:
        # A table does not exist until it gets its first route.
        if error.errno in (errno.ENOENT, *NO_SUCH_FAMILY):
            return []
        raise


def encode_route(route: TableRoute, *, present: bool) -> bytearray:
    """Add, replace or delete a route. A deletion with metric 0 takes the first route of the protocol."""
    destination, version = route.destination, route.destination.version
    attributes = [
        (_RTA_DST, destination.network_address.packed),
        (_RTA_TABLE, _number(route.table)),
        (_RTA_PRIORITY, _number(route.metric)),
    ]
    kind, flags, scope = RTM_DELROUTE, 0, _SCOPE_ANY
    if present:
        kind, flags = RTM_NEWROUTE, NLM_F_CREATE | NLM_F_REPLACE
        scope = _SCOPE_LINK if version == 4 and route.gateway is None else _SCOPE_UNIVERSE
        attributes.append((_RTA_OIF, _number(route.interface)))
        if route.gateway is not None:
            attributes.append((_RTA_GATEWAY, route.gateway.packed))
        if route.source is not None:
            attributes.append((_RTA_PREFSRC, route.source.packed))
    header = RTMSG.pack(
        FAMILIES[version], destination.prefixlen, 0, 0, 0, route.protocol, scope, _RTN_UNICAST, 0
    )
    return encode_request(kind, header, attributes, flags)


def encode_lookup(
    address: IpAddress, *, tells_route: bool = False, arrival: tuple[IpAddress, int] | None = None
) -> bytearray:
    """Ask for the next hop to an address, or with `tells_route` for the route that leads there.

    `arrival` has the source and the interface of a packet that is to be forwarded.
    """
    flags = 0
    if tells_route:
        # Without the second flag IPv4 always reports the main table. IPv6 rejects that flag.
        flags = _RTM_F_FIB_MATCH | (_RTM_F_LOOKUP_TABLE if address.version == 4 else 0)
    bits, attributes = address.max_prefixlen, [(_RTA_DST, address.packed)]
    if arrival:
        attributes += (_RTA_SRC, arrival[0].packed), (_RTA_IIF, struct.pack("=I", arrival[1]))
    header = RTMSG.pack(FAMILIES[address.version], bits, bits if arrival else 0, *bytes(5), flags)
    return encode_request(RTM_GETROUTE, header, attributes)


def decode_next_hop(buffer: Buffer, start: int, end: int) -> NextHop:
    """Decode the answer to a lookup. Raises NetlinkFormatError."""
    _, attributes = split_payload(RTMSG, buffer, start, end)
    return NextHop(attributes.number(_RTA_OIF), attributes.address(_RTA_GATEWAY))


def decode_route(buffer: Buffer, start: int, end: int) -> TableRoute:
    """Decode a route of a dump or a lookup. Raises NetlinkFormatError."""
    (family, bits, _, _, table, protocol, _, _, flags), attributes = split_payload(RTMSG, buffer, start, end)
    return TableRoute(
        table=attributes.number(_RTA_TABLE, table),
        destination=attributes.network(_RTA_DST, family, bits),
        interface=attributes.number(_RTA_OIF),
        metric=attributes.number(_RTA_PRIORITY),
        source=attributes.address(_RTA_PREFSRC),
        gateway=attributes.address(_RTA_GATEWAY),
        protocol=protocol,
        is_link_down=bool(flags & _RTNH_F_LINKDOWN),
    )
