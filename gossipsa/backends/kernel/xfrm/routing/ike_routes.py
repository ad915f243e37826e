"""Handles the routes that charon or the operator added to lead traffic to IPsec policies.

With `install_routes = yes` charon adds a route for each policy to its own table, which comes before the main
one. A charon that was killed leaves them behind. Once the policy is gone, such a route sends packets towards
the client's outer address unencrypted, and hides the route to the client's new owner.

Source: strongSwan, src/libcharon/plugins/kernel_netlink/kernel_netlink_ipsec.c, install_route().
"""

import errno
from collections.abc import Sequence

from gossipsa.backends.kernel.backend import ClientRoute
from gossipsa.backends.kernel.covering_network import network_of
from gossipsa.backends.kernel.xfrm.routing.guard_tables import DEFAULT_LENGTH, DEPARTURE_TABLES
from gossipsa.backends.netlink.framing import NetlinkRefusal
from gossipsa.backends.netlink.routes import (
    PROTOCOL_STATIC,
    TableRoute,
    decode_next_hop,
    decode_route,
    encode_lookup,
    encode_route,
)
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.errors import KernelError
from gossipsa.ipsec.traffic_selector import Network

_CONFIGURED_PROTOCOLS = (3, PROTOCOL_STATIC, 16)
"""boot, static and dhcp: routes that no routing daemon withdraws."""


class IkeRoutes:
    """Looks up and deletes such routes.

    Args:
        requests: an rtnetlink request socket.
        table: charon's `routing_table`; 0 if gossipsa must not touch charon's routes.
    """

    def __init__(self, requests: RequestSocket, *, table: int) -> None:
        self._requests = requests
        self._table = table

    async def delete(self, networks: Sequence[Network]) -> dict[Network, KernelError]:
        """Delete charon's routes to these networks. Returns the failures."""
        if not self._table or not networks:
            return {}
        messages = [encode_route(TableRoute(self._table, network), present=False) for network in networks]
        return {
            network: refusal.to_error(f"cannot delete the route to {network} in table {self._table}")
            for network, refusal in zip(networks, await self._requests.execute(messages), strict=True)
            if refusal is not None and refusal.errno not in (errno.ESRCH, errno.ENOENT)
        }

    async def leading_outside(self, routes: Sequence[ClientRoute]) -> list[ClientRoute]:
        """Return the routes whose destination has a configured route via the client's own next hop.

        Operators add such routes in place of charon's. They are not default routes, so guard tables let
        their traffic pass.
        """
        found = await self._look_up([network_of(route.destination) for route in routes])
        configured = [
            (route, each)
            for route, each in zip(routes, found, strict=True)
            if each is not None
            and each.protocol in _CONFIGURED_PROTOCOLS
            and each.table not in DEPARTURE_TABLES
            and each.table != self._table
            and each.destination.prefixlen > DEFAULT_LENGTH[each.destination.version]
        ]
        hops = await self._requests.ask(
            [encode_lookup(route.towards) for route, _ in configured], decode_next_hop
        )
        return [
            route
            for (route, each), hop in zip(configured, hops, strict=True)
            if not isinstance(hop, NetlinkRefusal)
            and hop.interface_index == each.interface
            and (each.gateway in (None, hop.gateway) or each.destination.version != route.towards.version)
        ]

    async def _look_up(self, networks: Sequence[Network]) -> list[TableRoute | None]:
        if not networks:
            return []
        requests = [encode_lookup(network.network_address, tells_route=True) for network in networks]
        found = await self._requests.ask(requests, decode_route)
        return [None if isinstance(each, NetlinkRefusal) else each for each in found]
