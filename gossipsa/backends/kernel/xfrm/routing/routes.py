"""Routes to clients' virtual IPs and networks, marked with gossipsa's routing protocol number.

A routing daemon on the gateway finds them by that number and announces them.
"""

import errno
from collections.abc import Container, Mapping, Sequence
from typing import NamedTuple

import trio

from gossipsa.backends.kernel.backend import Answer, ClientRoute, Destination
from gossipsa.backends.kernel.covering_network import destination_of, network_of
from gossipsa.backends.kernel.xfrm.pacing import paced
from gossipsa.backends.kernel.xfrm.routing.route_metrics import RouteMetrics
from gossipsa.backends.netlink.addresses import IFA_F_TENTATIVE, list_addresses
from gossipsa.backends.netlink.framing import NetlinkRefusal
from gossipsa.backends.netlink.routes import (
    RTM_DELROUTE,
    RTM_NEWROUTE,
    NextHop,
    TableRoute,
    decode_next_hop,
    encode_lookup,
    encode_route,
    list_routes,
)
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.traffic_selector import Network

_IPV6_DEFAULT_METRIC = 1024
"""What the kernel stores for an IPv6 route with metric 0."""


class EncodedRoute(NamedTuple):
    """An RTM_NEWROUTE, ready to be sent."""

    destination: Destination
    metric: int
    message: bytearray


class Routes:
    """Manages the client routes in one routing table.

    Args:
        protocol: routing protocol number that marks our routes (rtm_protocol).
        table: routing table.
        metric, metric_steps: see `RouteMetrics`. Adding a route replaces any other route with the same
            destination and metric.
    """

    def __init__(
        self, requests: RequestSocket, *, protocol: int, table: int, metric: int, metric_steps: int = 0
    ) -> None:
        self._requests = requests
        self._protocol = protocol
        self._table = table
        self._metrics = RouteMetrics(metric, metric_steps)
        self._installed: dict[Destination, set[int]] | None = None
        """The metrics in use for each destination. The kernel treats each metric as a separate route."""
        self._changing = trio.Lock()

    @property
    def table(self) -> int:
        return self._table

    async def add(
        self, routes: Sequence[ClientRoute], *, interfaces: Sequence[int | None] | None = None
    ) -> tuple[Answer, ...]:
        """Add or replace routes.

        Args:
            interfaces: for each route the index of the interface into which it leads; None for the next hop
                to the client.
        """
        encoded = await self.encode(routes, interfaces or [None] * len(routes))
        answers = iter(await self.send([each for each in encoded if isinstance(each, EncodedRoute)]))
        return tuple(next(answers) if isinstance(each, EncodedRoute) else each for each in encoded)

    async def encode(
        self, routes: Sequence[ClientRoute], into: Sequence[int | None]
    ) -> list[EncodedRoute | KernelError]:
        """Encode the routes of `add` with their present next hops. Changes nothing."""
        outer = list(
            dict.fromkeys(route.towards for route, index in zip(routes, into, strict=True) if index is None)
        )
        found = await self._requests.ask([encode_lookup(address) for address in outer], decode_next_hop)
        next_hops = dict(zip(outer, found, strict=True))
        own = await own_sources(self._requests, routes)
        encoded: list[EncodedRoute | KernelError] = []
        async for route, interface in paced(zip(routes, into, strict=True)):
            next_hop = next_hops[route.towards] if interface is None else NextHop(interface, None)
            if isinstance(next_hop, NetlinkRefusal):
                encoded.append(next_hop.to_error(f"no route to {route.towards}"))
                continue
            metric = self._metrics.metric_of(route.generation)
            if not metric and route.destination.version == 6:
                metric = _IPV6_DEFAULT_METRIC
            message = self._encode(RTM_NEWROUTE, route.destination, next_hop, metric, source_for(route, own))
            encoded.append(EncodedRoute(route.destination, metric, message))
        return encoded

    async def send(self, routes: Sequence[EncodedRoute]) -> list[Answer]:
        """Add or replace routes that were encoded earlier."""
        async with self._changing:
            installed = await self._installed_metrics()
            metrics = [installed.setdefault(route.destination, set()) for route in routes]
            for route, in_use in zip(routes, metrics, strict=True):
                in_use.add(route.metric)
            refusals = await self._requests.execute([route.message for route in routes])
            # The old route goes after the new one exists, so the routing daemon never withdraws the prefix.
            failures = await self._delete_except(
                {
                    route.destination: route.metric
                    for route, in_use, refusal in zip(routes, metrics, refusals, strict=True)
                    if refusal is None and len(in_use) > 1
                }
            )
        return [
            refusal.to_error(f"cannot add the route to {to}") if refusal else failures.get(to)
            for (to, _, _), refusal in zip(routes, refusals, strict=True)
        ]

    async def delete(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        """Delete the client routes to these destinations, whatever their metrics. Raises KernelError."""
        async with self._changing:
            failures = await self._delete_except(dict.fromkeys(destinations))
        return tuple(map(failures.get, destinations))

    async def _delete_except(self, kept: Mapping[Destination, int | None]) -> dict[Destination, KernelError]:
        """Delete each destination's routes, except the one with the given metric. Returns the failures."""
        installed = await self._installed_metrics()
        stale = [
            (destination, metric)
            for destination, current in kept.items()
            for metric in sorted(installed.get(destination, ()))
            if metric != current
        ]
        refusals = await self._requests.execute(
            [
                self._encode(RTM_DELROUTE, destination, None, metric)
                async for destination, metric in paced(stale)
            ]
        )
        failures = {}
        for (destination, metric), refusal in zip(stale, refusals, strict=True):
            if refusal is not None and refusal.errno != errno.ESRCH:
                failures[destination] = refusal.to_error(f"cannot delete the route to {destination}")
                continue
            installed[destination].discard(metric)
            if not installed[destination]:
                del installed[destination]
        return failures

    async def overlaps(self, routes: Sequence[ClientRoute]) -> dict[Destination, Network]:
        """Return the unleased destinations that overlap a network of the gateway, each with that network.

        Raises:
            KernelError: the gateway's addresses cannot be listed.
        """
        claimed = {
            route.destination: network_of(route.destination) for route in routes if not route.is_leased
        }
        if not claimed:
            return {}
        attached = [each.network for each in await list_addresses(self._requests)]
        return {
            destination: own
            for destination, network in claimed.items()
            for own in attached
            if network.version == own.version and network.overlaps(own)
        }

    async def dump(self) -> tuple[Destination, ...]:
        """Return the destinations of all client routes. Raises KernelError."""
        return tuple(await self.generations())

    async def present(self) -> Container[Destination]:
        """Like `dump`, but without holding up changes, which it may or may not show. Raises KernelError."""
        return await self._read_metrics()

    async def generations(self) -> dict[Destination, int]:
        """Read the generation of each client route from the kernel. Raises KernelError."""
        async with self._changing:
            self._installed = await self._read_metrics()
            return {
                destination: max(map(self._metrics.generation_of, metrics))
                for destination, metrics in self._installed.items()
            }

    async def _installed_metrics(self) -> dict[Destination, set[int]]:
        if self._installed is None:
            self._installed = await self._read_metrics()
        return self._installed

    async def _read_metrics(self) -> dict[Destination, set[int]]:
        metrics: dict[Destination, set[int]] = {}
        for version in (4, 6):
            routes = await list_routes(self._requests, version, table=self._table, protocol=self._protocol)
            async for route in paced(routes):
                is_ours = (route.table, route.protocol) == (self._table, self._protocol)
                if is_ours and route.destination.prefixlen and self._metrics.is_of_client(route.metric):
                    metrics.setdefault(destination_of(route.destination), set()).add(route.metric)
        return metrics

    def _encode(
        self,
        message_type: int,
        destination: Destination,
        next_hop: NextHop | None,
        metric: int | None = None,
        source: IpAddress | None = None,
    ) -> bytearray:
        interface, gateway = next_hop or (0, None)
        if gateway is not None and gateway.version != destination.version:
            # XFRM replaces the next hop anyway.
            gateway = None
        metric = self._metrics.lowest if metric is None else metric
        route = TableRoute(
            self._table, network_of(destination), interface, metric, source, gateway, self._protocol
        )
        return encode_route(route, present=message_type == RTM_NEWROUTE)


async def own_sources(requests: RequestSocket, routes: Sequence[ClientRoute]) -> list[IpAddress]:
    """Return the host's addresses, if `source_for` needs them for these routes. Raises KernelError."""
    listed = await list_addresses(requests) if any(route.sources for route in routes) else []
    return [each.address for each in listed if each.is_global and not each.flags & IFA_F_TENTATIVE]


def source_for(route: ClientRoute, own: Sequence[IpAddress]) -> IpAddress | None:
    """Return an address of this host that the site's policies cover, as charon does for its own routes.

    Local programs would otherwise use the outer address, and their packets would leave unencrypted.
    """
    version = route.destination.version
    networks = [each for each in route.sources if each.version == version and each.prefixlen]
    return next((address for address in own if any(address in each for each in networks)), None)
