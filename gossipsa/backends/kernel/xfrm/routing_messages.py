"""Keeps a released import path working. New code imports from `gossipsa.backends._netlink`."""

from collections.abc import Sequence

from gossipsa.backends._netlink import rtnl
from gossipsa.backends._netlink.links import decode_link_flags, encode_device, encode_link_query
from gossipsa.backends._netlink.routes import (
    MAIN_TABLE,
    PROTOCOL_STATIC,
    TableRoute,
    decode_route,
    encode_lookup,
    encode_route,
)
from gossipsa.backends._netlink.rules import Rule, any_source, decode_rule, encode_rule
from gossipsa.backends._packets.ip import FAMILIES
from gossipsa.backends.kernel.xfrm.netlink import encode_request
from gossipsa.identifiers import IpAddress

__all__ = [
    "FAMILIES",
    "MAIN_TABLE",
    "PROTOCOL_STATIC",
    "Attributes",
    "Rule",
    "TableRoute",
    "any_source",
    "decode_link_flags",
    "decode_route",
    "decode_rule",
    "encode_device",
    "encode_link_query",
    "encode_request",
    "encode_route",
    "encode_route_dump",
    "encode_route_match",
    "encode_rule",
    "encode_rule_dump",
]

Attributes = Sequence[tuple[int, bytes]]


def encode_rule_dump(version: int) -> bytearray:
    """List the rules of an address family."""
    return rtnl.request("RTM_GETRULE", family=FAMILIES[version])


def encode_route_dump(version: int, *, interface: int, table: int = 0) -> bytearray:
    """List the routes into an interface; of all tables unless one is given."""
    return rtnl.request("RTM_GETROUTE", family=FAMILIES[version], RTA_OIF=interface, RTA_TABLE=table or None)


def encode_route_match(address: IpAddress) -> bytearray:
    """Ask which route of which table applies to packets that this host sends to an address."""
    return encode_lookup(address, tells_route=True)
