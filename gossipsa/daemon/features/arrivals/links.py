"""Looks up this host's directly connected networks, and the interface that leads to an address."""

import socket
from contextlib import closing

from gossipsa.backends.netlink.addresses import list_addresses
from gossipsa.backends.netlink.framing import NETLINK_ROUTE, NetlinkRefusal
from gossipsa.backends.netlink.routes import decode_next_hop, encode_lookup
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.identifiers import IpAddress, IpNetwork

_TIMEOUT_S = 5.0


async def connected_networks() -> list[tuple[IpNetwork, int]]:
    """Return the networks of the host's addresses, each with its interface index. Raises KernelError."""
    with closing(RequestSocket(NETLINK_ROUTE, timeout_s=_TIMEOUT_S)) as requests:
        found = dict.fromkeys((each.network, each.interface) for each in await list_addresses(requests))
    return [
        (network, interface)
        for network, interface in found
        if network.num_addresses > 1 and not (network.is_loopback or network.is_link_local)
    ]


async def interface_towards(address: IpAddress) -> str | None:
    """Return the name of the interface through which an address is routed, if any. Raises KernelError."""
    with closing(RequestSocket(NETLINK_ROUTE, timeout_s=_TIMEOUT_S)) as requests:
        (found,) = await requests.ask([encode_lookup(address)], decode_next_hop)
    try:
        return None if isinstance(found, NetlinkRefusal) else socket.if_indextoname(found.interface_index)
    except OSError:
        return None
