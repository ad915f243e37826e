"""Looks up this host's directly connected networks, and the interface that leads to an address."""

from __future__ import annotations

import socket
import struct
from contextlib import closing
from ipaddress import ip_network

from gossipsa.backends.kernel.xfrm.netlink import (
    HEADER,
    NETLINK_ROUTE,
    NLM_F_REQUEST,
    NetlinkRefusal,
    split_attributes,
)
from gossipsa.backends.kernel.xfrm.request_socket import RequestSocket
from gossipsa.backends.kernel.xfrm.routes import decode_next_hop, encode_lookup
from gossipsa.identifiers import IpAddress, IpNetwork

_RTM_GETADDR = 22
_IFA_ADDRESS = 1
_IFADDRMSG = struct.Struct("=BBBBI")
_TIMEOUT_S = 5.0


async def connected_networks() -> list[tuple[IpNetwork, int]]:
    """Return the networks of the host's addresses, each with its interface index. Raises KernelError."""
    request = HEADER.pack(HEADER.size + _IFADDRMSG.size, _RTM_GETADDR, NLM_F_REQUEST, 0, 0)
    with closing(RequestSocket(NETLINK_ROUTE, timeout_s=_TIMEOUT_S)) as requests:
        found = await requests.dump(
            bytearray(request + bytes(_IFADDRMSG.size)), _decode_network, what="cannot list addresses"
        )
    return list(dict.fromkeys(found))


async def interface_towards(address: IpAddress) -> str | None:
    """Return the name of the interface through which an address is routed, if any. Raises KernelError."""
    with closing(RequestSocket(NETLINK_ROUTE, timeout_s=_TIMEOUT_S)) as requests:
        (found,) = await requests.ask([encode_lookup(address)], decode_next_hop)
    try:
        return None if isinstance(found, NetlinkRefusal) else socket.if_indextoname(found.interface_index)
    except OSError:
        return None


def _decode_network(
    buffer: bytes | bytearray | memoryview, start: int, end: int
) -> tuple[IpNetwork, int] | None:
    family, prefix_bits, _, _, interface = _IFADDRMSG.unpack_from(buffer, start)
    for kind, value, value_end in split_attributes(buffer, start + _IFADDRMSG.size, end):
        if kind == _IFA_ADDRESS and family in (socket.AF_INET, socket.AF_INET6):
            network = ip_network((bytes(buffer[value:value_end]), prefix_bits), strict=False)
            is_shared = network.num_addresses > 1 and not (network.is_loopback or network.is_link_local)
            return (network, interface) if is_shared else None
    return None
