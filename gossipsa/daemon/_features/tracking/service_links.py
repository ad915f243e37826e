"""Finds the links that a gateway needs in order to serve clients, and the routers on them."""

from __future__ import annotations

import socket
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import ip_address, ip_interface
from typing import Any, NamedTuple

from pyroute2.netlink.rtnl import RTM_GETADDR, RTM_GETNEIGH, RTM_GETROUTE
from pyroute2.netlink.rtnl.ifaddrmsg import ifaddrmsg
from pyroute2.netlink.rtnl.ndmsg import NUD_NOARP, NUD_PERMANENT, NUD_REACHABLE, ndmsg
from pyroute2.netlink.rtnl.rtmsg import rtmsg

from gossipsa.backends.kernel.xfrm.netlink import HEADER, NLM_F_REQUEST
from gossipsa.backends.kernel.xfrm.request_socket import RequestSocket
from gossipsa.backends.kernel.xfrm.routing_messages import MAIN_TABLE, TableRoute, decode_route
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress, IpNetwork

_ROUTE_PROTOCOLS = (3, 4, 9, 16)
"""Boot, static, router advertisement and DHCP. Routing daemons and moved clients can add very many routes."""
_ROUTERS_MAX = 2
"""Switches with ARP inspection commonly disable a port that sends more than 15 ARP packets a second."""


class Router(NamedTuple):
    """A next hop on a link."""

    address: IpAddress
    source: IpAddress
    """This host's address on the link."""


class HostLinks:
    """A snapshot of the host's addresses and configured routes."""

    def __init__(self, addresses: Iterable[Any], routes: Iterable[TableRoute]) -> None:
        self._names = dict(socket.if_nameindex())
        self._addresses = [
            (
                name,
                ip_interface((each.get_attr("IFA_LOCAL") or each.get_attr("IFA_ADDRESS"), each["prefixlen"])),
            )
            for each in addresses
            if each["family"] in (socket.AF_INET, socket.AF_INET6)
            and (name := self._names.get(each["index"]))
        ]
        # A service address is a /32. It must not be the source of an ARP request, which would announce it.
        self._addresses.sort(key=lambda each: each[1].network.num_addresses == 1)
        self._routes = sorted(routes, key=lambda route: (route.destination.prefixlen, route.metric))

    @classmethod
    async def read(cls, kernel: RequestSocket) -> HostLinks:
        """Query the kernel. Raises KernelError."""
        routes: list[TableRoute] = []
        for family in (socket.AF_INET, socket.AF_INET6):
            for protocol in _ROUTE_PROTOCOLS:
                request = _request(rtmsg, RTM_GETROUTE, family=family, proto=protocol, table=MAIN_TABLE)
                # The dump fails for a family that is disabled or has never had a route.
                with suppress(KernelError):
                    routes += await kernel.dump(request, decode_route, what="cannot list routes")
        return cls(await _dump(kernel, ifaddrmsg, RTM_GETADDR), routes)

    def carrying(self, networks: Iterable[IpNetwork]) -> set[str]:
        """The interfaces, except loopback, whose subnets contain one of these networks or addresses."""
        return {
            name
            for network in networks
            for name, own in self._addresses
            if name != "lo" and network[0] in own.network and network[-1] in own.network
        }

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
    names, addresses = dict(socket.if_nameindex()), {router.address for router in routers}
    return any(
        each["state"] & NUD_REACHABLE
        or (each["state"] & (NUD_PERMANENT | NUD_NOARP) and ip_address(each.get_attr("NDA_DST")) in addresses)
        for each in await _dump(kernel, ndmsg, RTM_GETNEIGH)
        if names.get(each["ifindex"]) == interface
    )


def _request(kind: Any, message_type: int, **fields: int) -> bytearray:
    message = kind()
    message.update(fields)
    message["header"].update(type=message_type, flags=NLM_F_REQUEST)
    message.encode()
    return bytearray(message.data)


async def _dump(kernel: RequestSocket, kind: Any, message_type: int) -> list[Any]:
    def decode(buffer: memoryview, start: int, end: int) -> Any:
        message = kind(bytes(buffer[start - HEADER.size : end]))
        message.decode()
        return message

    return await kernel.dump(_request(kind, message_type), decode, what="cannot query the host's links")
