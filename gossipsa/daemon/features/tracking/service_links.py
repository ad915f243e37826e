"""Finds the links that a gateway needs in order to serve clients, and the routers on them."""

import socket
from collections.abc import Iterable
from ipaddress import ip_interface

from gossipsa.backends.addresses.host import is_floating
from gossipsa.backends.netlink.addresses import AddressEntry, list_addresses
from gossipsa.backends.netlink.neighbours import NUD_NOARP, NUD_PERMANENT, NUD_REACHABLE, list_neighbours
from gossipsa.backends.netlink.routes import CONFIGURED_PROTOCOLS, MAIN_TABLE, TableRoute, list_routes
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.packets.router_probe import Router
from gossipsa.identifiers import IpAddress

_ROUTERS_MAX = 2
"""Switches with ARP inspection commonly disable a port that sends more than 15 ARP packets a second."""


class HostLinks:
    """A snapshot of the host's addresses and configured routes."""

    def __init__(self, addresses: Iterable[AddressEntry], routes: Iterable[TableRoute]) -> None:
        self._names = dict(socket.if_nameindex())
        self._addresses = [
            (name, ip_interface((each.address.packed, each.prefix_bits)))
            for each in addresses
            # The source of an ARP request is announced by it, even after the address has moved away.
            if (name := self._names.get(each.interface)) and not is_floating(each.metric)
        ]
        self._addresses.sort(key=lambda each: each[1].network.num_addresses == 1)
        self._routes = sorted(routes, key=lambda route: (route.destination.prefixlen, route.metric))

    @classmethod
    async def read(cls, kernel: RequestSocket) -> HostLinks:
        """Query the kernel. Raises KernelError."""
        routes: list[TableRoute] = []
        for version in (4, 6):
            for protocol in CONFIGURED_PROTOCOLS:
                routes += await list_routes(kernel, version, table=MAIN_TABLE, protocol=protocol)
        return cls(await list_addresses(kernel), routes)

    def having(self, addresses: tuple[IpAddress, ...]) -> set[str]:
        """The interfaces, except loopback, that have one of these addresses."""
        return {name for name, own in self._addresses if name != "lo" and own.ip in addresses}

    def routers(self, interface: str) -> tuple[Router, ...]:
        """The next hops of the widest routes over an interface."""
        found: dict[IpAddress, Router] = {}
        for route in self._routes:
            if (router := route.gateway) is not None and self._names.get(route.interface) == interface:
                own = [
                    ip for name, ip in self._addresses if name == interface and ip.version == router.version
                ]
                if own:
                    source = next((each for each in own if router in each.network), own[0])
                    found.setdefault(router, Router(router, source.ip))
        return tuple(found.values())[:_ROUTERS_MAX]


async def works_without_answers(kernel: RequestSocket, interface: str, routers: Iterable[Router]) -> bool:
    """True if the kernel reaches a neighbour on the link or needs no ARP for a router. Raises KernelError."""
    try:
        index = socket.if_nametoindex(interface)
    except OSError:
        return False
    addresses = {router.address for router in routers}
    return any(
        state & NUD_REACHABLE or (state & (NUD_PERMANENT | NUD_NOARP) and address in addresses)
        for address, state in await list_neighbours(kernel, index)
    )
