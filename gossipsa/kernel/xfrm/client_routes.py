"""Routes to what is behind clients, by which nothing leaves unencrypted.

On a route-based gateway packets for a client are sealed because they are routed into an interface. A route
past it would send them out as they are: so a route of ours leads into the interface that has the client's
SAs. Elsewhere policies find whatever passes, and a guard stands where they find nothing.
"""

from __future__ import annotations

import errno
from collections.abc import Collection, Sequence

from gossipsa.errors import KernelError
from gossipsa.kernel.backend import Answer, ClientRoute, Destination
from gossipsa.kernel.covering_network import destination_of, network_of
from gossipsa.kernel.xfrm.guards import Guards
from gossipsa.kernel.xfrm.request_socket import RequestSocket
from gossipsa.kernel.xfrm.routes import Routes
from gossipsa.kernel.xfrm.security_associations import SecurityAssociations
from gossipsa.kernel.xfrm.tunnel_interfaces import (
    NoInterfaceError,
    TunnelInterface,
    dump_tunnel_interfaces,
    interface_for,
)


class ClientRoutes:
    """Joins SAs, interfaces, policies and routes.

    Args:
        route: a request socket.
    """

    def __init__(
        self, *, associations: SecurityAssociations, route: RequestSocket, routes: Routes, guards: Guards
    ) -> None:
        self._associations = associations
        self._route = route
        self._routes = routes
        self._guards = guards

    async def check(
        self, routes: Sequence[ClientRoute], *, interface_ids: Collection[int]
    ) -> tuple[Answer, ...]:
        """Refuse those that can lead nowhere. Raises KernelError.

        Args:
            interface_ids: for which traffic is held back while clients are installed.
        """
        answers: list[Answer] = []
        for way in await self._ways(routes):
            if isinstance(way, TunnelInterface) and way.interface_id not in (0, *interface_ids):
                # There is an interface for each client, or it has just been made.
                reason = (
                    f"no-interface: traffic through if_id {way.interface_id} was not blocked during the "
                    "takeover"
                )
                answers.append(
                    KernelError(f"{reason}; add the if_id to kernel.interface_ids", errno=errno.ENODEV)
                )
            else:
                answers.append(way if isinstance(way, KernelError) else None)
        return tuple(answers)

    async def add(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        """Add or replace routes. Raises KernelError."""
        ways = await self._ways(routes)
        overlaps = await self._routes.overlaps(routes)
        for index, route in enumerate(routes):
            own = None if route.is_leased else overlaps.get(route.destination)
            if own is not None:
                # Whoever is there would be cut off, the gateway itself perhaps.
                reason = (
                    f"refusing to add a route to {route.destination}, which overlaps this gateway's own "
                    f"network {own}"
                )
                ways[index] = KernelError(reason, errno=errno.EEXIST)
        answers: list[Answer] = [way if isinstance(way, KernelError) else None for way in ways]
        sources = {
            network_of(route.destination): route.sources
            for route, way in zip(routes, ways, strict=True)
            if way is None
        }
        unguarded = {
            network
            for network, refused in zip(sources, await self._guards.add(sources), strict=True)
            if refused is not None
        }
        for index, (route, way) in enumerate(zip(routes, ways, strict=True)):
            if way is None and network_of(route.destination) in unguarded:
                answers[index] = KernelError(
                    f"cannot add the policy that blocks unencrypted traffic to {route.destination}",
                    errno=errno.ENOBUFS,
                )
        possible = [index for index, answer in enumerate(answers) if answer is None]
        added = await self._routes.add(
            [routes[index] for index in possible],
            interfaces=[_number(ways[index]) for index in possible],
        )
        for index, answer in zip(possible, added, strict=True):
            answers[index] = answer
        # What is routed into an interface passes the SPD twice, the first time without a policy.
        await self._guards.delete(
            [
                network_of(route.destination)
                for route, way in zip(routes, ways, strict=True)
                if isinstance(way, TunnelInterface)
            ]
        )
        return tuple(answers)

    async def delete(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        """Delete routes, and then their guards."""
        answers = await self._routes.delete(destinations)
        guards = await self._guards.delete([network_of(destination) for destination in destinations])
        return tuple(first or second for first, second in zip(answers, guards, strict=True))

    async def dump(self) -> tuple[Destination, ...]:
        """What has a route of ours, or a guard that outlived it. Raises KernelError."""
        found = dict.fromkeys(await self._routes.dump())
        found.update(dict.fromkeys(map(destination_of, self._guards.guarded)))
        return tuple(found)

    async def generations(self) -> dict[Destination, int]:
        """Return the generation of all that `dump` lists; 0 where it is unknown. Raises KernelError."""
        return dict.fromkeys(map(destination_of, self._guards.guarded), 0) | await self._routes.generations()

    async def _ways(self, routes: Sequence[ClientRoute]) -> list[TunnelInterface | KernelError | None]:
        """For each route the interface into which it must lead, or None, or why there is none."""
        ids = tuple(dict.fromkeys(carrier for route in routes for carrier in route.carriers))
        carriers = {carrier.id: carrier for carrier in await self._associations.find_carriers(ids)}
        if all(carrier.mark is None and not carrier.interface_id for carrier in carriers.values()):
            interfaces: list[TunnelInterface] = []
        else:
            interfaces = await dump_tunnel_interfaces(self._route)
        ways: list[TunnelInterface | KernelError | None] = []
        for route in routes:
            own = [carriers[carrier] for carrier in route.carriers if carrier in carriers]
            try:
                if route.carriers and not own:
                    raise NoInterfaceError("the client's SAs are not in the kernel")
                ways.append(interface_for(own, interfaces))
            except NoInterfaceError as error:
                ways.append(KernelError(f"no-interface: {route.destination}: {error}", errno=errno.ENODEV))
        return ways


def _number(way: TunnelInterface | KernelError | None) -> int | None:
    return way.number if isinstance(way, TunnelInterface) else None
