"""Adds client routes in such a way that their traffic cannot leave unencrypted.

On a route-based gateway, packets are encrypted only because they are routed into an XFRM interface or VTI, so
the route must lead into the interface of the client's SAs. On a policy-based gateway any route will do, and a
guard policy drops what the IKE daemon's policies do not match.
"""

from __future__ import annotations

import errno
from collections.abc import Collection, Sequence

import trio
from msgspec.structs import replace

from gossipsa.backends.batches import in_turns
from gossipsa.backends.kernel._repair import Repaired
from gossipsa.backends.kernel.backend import Answer, ClientRoute, Destination
from gossipsa.backends.kernel.covering_network import destination_of, network_of
from gossipsa.backends.kernel.xfrm.guards import Guards
from gossipsa.backends.kernel.xfrm.request_socket import RequestSocket
from gossipsa.backends.kernel.xfrm.routes import Routes
from gossipsa.backends.kernel.xfrm.security_associations import SecurityAssociations
from gossipsa.backends.kernel.xfrm.tunnel_interfaces import (
    NoInterfaceError,
    TunnelInterface,
    dump_tunnel_interfaces,
    interface_for,
)
from gossipsa.errors import KernelError

_REPAIRED_AT_ONCE = 256


class ClientRoutes:
    """Coordinates client routes with their SAs, interfaces and guard policies.

    Args:
        route: an rtnetlink request socket.
    """

    def __init__(
        self, *, associations: SecurityAssociations, route: RequestSocket, routes: Routes, guards: Guards
    ) -> None:
        self._associations = associations
        self._route = route
        self._routes = routes
        self._guards = guards
        self._wanted: dict[Destination, ClientRoute] = {}
        """The routes that were added and not deleted since."""
        self._changing = trio.Lock()
        """Keeps a repair from bringing back a route that is being deleted."""

    async def check(
        self, routes: Sequence[ClientRoute], *, interface_ids: Collection[int]
    ) -> tuple[Answer, ...]:
        """Check that each route has a usable interface. Raises KernelError.

        Args:
            interface_ids: the XFRM interface IDs whose traffic is blocked while clients are installed.
        """
        answers: list[Answer] = []
        for way in await self._ways(routes):
            if isinstance(way, TunnelInterface) and way.interface_id not in (0, *interface_ids):
                # The interface is specific to this client, or was only just created.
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
        async with self._changing:
            return await self._add(routes)

    async def repair(self) -> Repaired:
        """Add the routes that the kernel has lost, with their present next hops. Raises KernelError."""
        wanted = tuple(self._wanted.values())
        present = await self._routes.present() if wanted else ()
        answers: list[Answer] = []
        async for part in in_turns(wanted, _REPAIRED_AT_ONCE):
            if missing := [route for route in part if route.destination not in present]:
                async with self._changing:
                    unchanged = [route for route in missing if self._wanted.get(route.destination) is route]
                    answers += await self._add(unchanged)
        return Repaired(answers.count(None), str(next(filter(None, answers), "")))

    async def _add(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        ways = await self._ways(routes)
        overlaps = await self._routes.overlaps(routes)
        for index, route in enumerate(routes):
            own = None if route.is_leased else overlaps.get(route.destination)
            if own is not None:
                # The route would cut off the hosts on that network, and perhaps the gateway itself.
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
        for route, way, answer in zip(routes, ways, answers, strict=True):
            if answer is None or route.destination in self._wanted:
                # A policy-based route does not depend on its SAs, which may be gone at the time of a repair.
                self._wanted[route.destination] = replace(route, carriers=()) if way is None else route
        # Packets routed into an interface pass the SPD twice, first without a matching policy, so a guard
        # would drop them.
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
        async with self._changing:
            for destination in destinations:
                self._wanted.pop(destination, None)
            answers = await self._routes.delete(destinations)
            guards = await self._guards.delete([network_of(destination) for destination in destinations])
        return tuple(first or second for first, second in zip(answers, guards, strict=True))

    async def dump(self) -> tuple[Destination, ...]:
        """Return the destinations that have a client route or a leftover guard. Raises KernelError."""
        found = dict.fromkeys(await self._routes.dump())
        found.update(dict.fromkeys(map(destination_of, self._guards.guarded)))
        return tuple(found)

    async def generations(self) -> dict[Destination, int]:
        """Return the generation of each destination of `dump`; 0 if unknown. Raises KernelError."""
        return dict.fromkeys(map(destination_of, self._guards.guarded), 0) | await self._routes.generations()

    async def _ways(self, routes: Sequence[ClientRoute]) -> list[TunnelInterface | KernelError | None]:
        """Return each route's tunnel interface, None if it needs none, or an error if it is unusable."""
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
