"""rtnetlink messages for policy routing rules, routes in any table, and devices (linux/fib_rules.h)."""

from __future__ import annotations

import ipaddress
import struct
import sys
from collections.abc import Mapping, Sequence
from socket import AF_INET, AF_INET6
from typing import NamedTuple

from gossipsa.backends.kernel.xfrm.netlink import (
    HEADER,
    NLM_F_CREATE,
    NLM_F_REPLACE,
    NLM_F_REQUEST,
    NetlinkFormatError,
    split_attributes,
)
from gossipsa.backends.kernel.xfrm._routing.routes import RTM_DELROUTE, RTM_GETROUTE, RTM_NEWROUTE
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.traffic_selector import Network

MAIN_TABLE = 254
PROTOCOL_STATIC = 4
FAMILIES = {4: AF_INET, 6: AF_INET6}

_PROTOCOL_KERNEL = 2
_NLM_F_EXCL = 0x200
_RTM_GETLINK = 18
_RTNH_F_LINKDOWN = 0x10
_RTM_NEWLINK, _RTM_NEWRULE, _RTM_DELRULE, _RTM_GETRULE = 16, 32, 33, 34
_FRA_SRC, _FRA_IIFNAME, _FRA_PRIORITY, _FRA_SUPPRESS_PREFIXLEN, _FRA_TABLE, _FRA_PROTOCOL = (
    2,
    3,
    6,
    14,
    15,
    21,
)
_RTA_DST, _RTA_OIF, _RTA_GATEWAY, _RTA_PRIORITY, _RTA_PREFSRC, _RTA_TABLE = 1, 4, 5, 6, 7, 15
_IFLA_IFNAME, _IFLA_MTU, _IFLA_LINKINFO, _IFLA_INFO_KIND = 3, 4, 18, 1
_IFF_UP, _IFF_NOARP = 0x1, 0x80
_FR_ACT_TO_TBL = _RTN_UNICAST = 1
_SCOPE_UNIVERSE, _SCOPE_LINK, _SCOPE_ANY = 0, 253, 255
_RTM_F_LOOKUP_TABLE, _RTM_F_FIB_MATCH = 0x1000, 0x2000
_NOT_SUPPRESSED = 2**32 - 1
_LOOPBACK = b"lo\0"
_RTMSG = struct.Struct("=8BI")
"""rtmsg and fib_rule_hdr: family, prefix lengths of destination and source, TOS, table, ..., type, flags."""
_IFINFOMSG = struct.Struct("=BxHiII")
_ATTRIBUTE = struct.Struct("=HH")
_number = struct.Struct("=I").pack

Attributes = Sequence[tuple[int, bytes]]


class Rule(NamedTuple):
    """A policy routing rule that looks up a table."""

    priority: int
    table: int
    source: Network
    """With prefix length 0 for any source. It also determines the address family."""
    suppress_length: int | None = None
    """Routes with at most this prefix length are ignored."""
    is_local: bool = False
    """Matches only packets that this host sends itself."""


class TableRoute(NamedTuple):
    """A route in any table."""

    table: int
    destination: Network
    interface: int = 0
    metric: int = 0
    source: IpAddress | None = None
    """The preferred source address."""
    gateway: IpAddress | None = None
    protocol: int = PROTOCOL_STATIC
    is_link_down: bool = False
    """True if the kernel reports that no next hop has a carrier."""


def any_source(version: int) -> Network:
    """Return 0.0.0.0/0 or ::/0."""
    return ipaddress.ip_network("0.0.0.0/0" if version == 4 else "::/0")


def encode_rule(rule: Rule, *, present: bool) -> bytearray:
    """Add or delete a rule. It has the protocol `kernel`, which systemd-networkd does not delete."""
    attributes = [
        (_FRA_PRIORITY, _number(rule.priority)),
        (_FRA_TABLE, _number(rule.table)),
        (_FRA_PROTOCOL, bytes([_PROTOCOL_KERNEL])),
    ]
    if rule.source.prefixlen:
        attributes.append((_FRA_SRC, rule.source.network_address.packed))
    if rule.suppress_length is not None:
        attributes.append((_FRA_SUPPRESS_PREFIXLEN, _number(rule.suppress_length)))
    if rule.is_local:
        attributes.append((_FRA_IIFNAME, _LOOPBACK))
    header = _RTMSG.pack(
        FAMILIES[rule.source.version], 0, rule.source.prefixlen, 0, 0, 0, 0, _FR_ACT_TO_TBL, 0
    )
    if present:
        return encode_request(_RTM_NEWRULE, header, attributes, NLM_F_CREATE)
    return encode_request(_RTM_DELRULE, header, attributes)


def encode_rule_dump(version: int) -> bytearray:
    """List the rules of an address family."""
    return encode_request(_RTM_GETRULE, _RTMSG.pack(FAMILIES[version], *bytes(8)), ())


def decode_rule(buffer: memoryview, start: int, end: int) -> Rule | None:
    """Decode a rule. None if its protocol is not `kernel`. Raises NetlinkFormatError."""
    (family, _, source_bits, *_), attributes = _decode(buffer, start, end)
    if attributes.get(_FRA_PROTOCOL) != bytes([_PROTOCOL_KERNEL]) or family not in FAMILIES.values():
        return None
    suppressed = _integer(attributes, _FRA_SUPPRESS_PREFIXLEN, _NOT_SUPPRESSED)
    return Rule(
        priority=_integer(attributes, _FRA_PRIORITY),
        table=_integer(attributes, _FRA_TABLE),
        source=_network(family, attributes.get(_FRA_SRC), source_bits),
        suppress_length=None if suppressed == _NOT_SUPPRESSED else suppressed,
        is_local=attributes.get(_FRA_IIFNAME) == _LOOPBACK,
    )


def encode_route(route: TableRoute, *, present: bool) -> bytearray:
    """Add, replace or delete a route without a gateway."""
    destination = route.destination
    attributes = [(_RTA_DST, destination.network_address.packed), (_RTA_TABLE, _number(route.table))]
    if route.metric:
        attributes.append((_RTA_PRIORITY, _number(route.metric)))
    scope = _SCOPE_ANY
    if present:
        scope = _SCOPE_LINK if destination.version == 4 else _SCOPE_UNIVERSE
        attributes.append((_RTA_OIF, _number(route.interface)))
        if route.source is not None:
            attributes.append((_RTA_PREFSRC, route.source.packed))
    family = FAMILIES[destination.version]
    header = _RTMSG.pack(family, destination.prefixlen, 0, 0, 0, route.protocol, scope, _RTN_UNICAST, 0)
    if present:
        return encode_request(RTM_NEWROUTE, header, attributes, NLM_F_CREATE | NLM_F_REPLACE)
    return encode_request(RTM_DELROUTE, header, attributes)


def encode_route_dump(version: int, *, interface: int, table: int = 0) -> bytearray:
    """List the routes into an interface; of all tables unless one is given."""
    attributes = [(_RTA_OIF, _number(interface)), *([(_RTA_TABLE, _number(table))] if table else [])]
    return encode_request(RTM_GETROUTE, _RTMSG.pack(FAMILIES[version], *bytes(8)), attributes)


def encode_route_match(address: IpAddress) -> bytearray:
    """Ask which route of which table applies to packets that this host sends to an address."""
    # Without the second flag IPv4 always reports the main table. IPv6 rejects that flag.
    flags = _RTM_F_FIB_MATCH | (_RTM_F_LOOKUP_TABLE if address.version == 4 else 0)
    header = _RTMSG.pack(FAMILIES[address.version], address.max_prefixlen, *bytes(6), flags)
    return encode_request(RTM_GETROUTE, header, [(_RTA_DST, address.packed)])


def decode_route(buffer: memoryview, start: int, end: int) -> TableRoute:
    """Decode a route of a dump or a lookup. Raises NetlinkFormatError."""
    (family, bits, _, _, table, protocol, *_, flags), attributes = _decode(buffer, start, end)
    source, gateway = (
        _network(family, attributes[kind], None).network_address if kind in attributes else None
        for kind in (_RTA_PREFSRC, _RTA_GATEWAY)
    )
    return TableRoute(
        table=_integer(attributes, _RTA_TABLE, table),
        destination=_network(family, attributes.get(_RTA_DST), bits),
        interface=_integer(attributes, _RTA_OIF),
        metric=_integer(attributes, _RTA_PRIORITY),
        source=source,
        gateway=gateway,
        protocol=protocol,
        is_link_down=bool(flags & _RTNH_F_LINKDOWN),
    )


def encode_device(name: str, kind: str, *, mtu: int, is_new: bool) -> bytearray:
    """Create a device that is up and does not use ARP, or bring an existing one into that state."""
    flags = _IFF_UP | _IFF_NOARP
    attributes = [(_IFLA_IFNAME, name.encode() + b"\0"), (_IFLA_MTU, _number(mtu))]
    if is_new:
        attributes.append((_IFLA_LINKINFO, _pack([(_IFLA_INFO_KIND, kind.encode())])))
    header = _IFINFOMSG.pack(0, 0, 0, flags, flags)
    return encode_request(_RTM_NEWLINK, header, attributes, NLM_F_CREATE | _NLM_F_EXCL if is_new else 0)


def encode_link_query(name: str) -> bytearray:
    """Ask for the device with this name."""
    return encode_request(
        _RTM_GETLINK, _IFINFOMSG.pack(0, 0, 0, 0, 0), [(_IFLA_IFNAME, name.encode() + b"\0")]
    )


def decode_link_flags(buffer: memoryview, start: int, end: int) -> int:
    """Decode the IFF_ flags of a device. Raises NetlinkFormatError."""
    if end - start < _IFINFOMSG.size:
        raise NetlinkFormatError("link message is truncated")
    flags: int = _IFINFOMSG.unpack_from(buffer, start)[3]
    return flags


def _pack(attributes: Attributes) -> bytes:
    return b"".join(
        _ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), kind) + value + bytes(-len(value) % 4)
        for kind, value in attributes
    )


def encode_request(message_type: int, header: bytes, attributes: Attributes, flags: int = 0) -> bytearray:
    """Encode any rtnetlink request."""
    body = header + _pack(attributes)
    return bytearray(HEADER.pack(HEADER.size + len(body), message_type, flags | NLM_F_REQUEST, 0, 0) + body)


def _decode(buffer: memoryview, start: int, end: int) -> tuple[tuple[int, ...], dict[int, bytes]]:
    if end - start < _RTMSG.size:
        raise NetlinkFormatError("routing message is truncated")
    attributes = {
        kind: bytes(buffer[value:value_end])
        for kind, value, value_end in split_attributes(buffer, start + _RTMSG.size, end)
    }
    return _RTMSG.unpack_from(buffer, start), attributes


def _integer(attributes: Mapping[int, bytes], kind: int, default: int = 0) -> int:
    return int.from_bytes(attributes[kind], sys.byteorder) if kind in attributes else default


def _network(family: int, packed: bytes | None, bits: int | None) -> Network:
    kind, size = (ipaddress.IPv4Network, 4) if family == AF_INET else (ipaddress.IPv6Network, 16)
    try:
        return kind((packed or bytes(size), 8 * size if bits is None else bits), strict=False)
    except ValueError as error:
        raise NetlinkFormatError("routing message has an invalid network") from error
