"""Adds client routes in such a way that their traffic cannot leave unencrypted.

On a route-based gateway, packets are encrypted only because they are routed into an XFRM interface or VTI, so
the route must lead into the interface of the client's SAs. On a policy-based gateway any route will do, and a
guard policy drops what the IKE daemon's policies do not match. `route_paths` has the other cases.
"""

import errno
from collections.abc import Collection, Sequence
from typing import NamedTuple

import trio
from msgspec.structs import replace

from gossipsa.backends.batches import in_turns
from gossipsa.backends.kernel.backend import Answer, ClientRoute, Destination
from gossipsa.backends.kernel.covering_network import destination_of, network_of
from gossipsa.backends.kernel.repair import Repaired
from gossipsa.backends.kernel.xfrm.routing.guard_tables import GuardTables
from gossipsa.backends.kernel.xfrm.routing.route_paths import Lead, RoutePath, path_for
from gossipsa.backends.kernel.xfrm.routing.routes import EncodedRoute, Routes
from gossipsa.backends.kernel.xfrm.sad.security_associations import SecurityAssociations
from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import (
    Carrier,
    NoInterfaceError,
    TunnelInterface,
    dump_tunnel_interfaces,
)
from gossipsa.backends.kernel.xfrm.spd.guards import EncodedGuard, Guards, encode_guard
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.errors import KernelError

_REPAIRED_AT_ONCE = 256
_POLICY_BASED = RoutePath(Lead.TOWARDS_PEER)


class GuardedRoute(NamedTuple):
    """An armed client's route, ready to be sent."""

    route: ClientRoute
    encoded: EncodedRoute | None
    """None for a site's route, which depends on the addresses that the host has at the takeover."""
    guard: EncodedGuard | None
    """None if the route leads into a tunnel interface."""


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
        self._provisional: dict[Destination, tuple[RoutePath, list[Carrier]]] = {}
        """Those of them that wait for an interface, such as one that an updown script creates."""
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
        for route, path in zip(routes, await self._paths(routes, await self._carriers(routes)), strict=True):
            if isinstance(path, KernelError):
                answers.append(path)
            elif isinstance(path.lead, TunnelInterface) and path.lead.interface_id not in (0, *interface_ids):
                # The interface is specific to this client, or was only just created.
                reason = (
                    f"traffic through if_id {path.lead.interface_id} was not blocked during the takeover; "
                    "set the if_id in swanctl.conf, or add it to kernel.interface_ids"
                )
                answers.append(_no_interface(route.destination, reason))
            else:
                answers.append(_no_interface(route.destination, path.problem) if path.problem else None)
        return tuple(answers)

    async def add(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        """Add or replace routes. Raises KernelError."""
        async with self._changing:
            return await self._add(routes)

    async def encode(
        self, routes: Sequence[ClientRoute], carriers: Sequence[list[Carrier]]
    ) -> list[GuardedRoute | None]:
        """Encode the routes of future SAs. None if only `add` can decide. Raises KernelError."""
        paths = await self._paths(routes, carriers)
        await self._spare_own_networks(routes, paths)
        into: dict[int, int | None] = {}
        results: list[GuardedRoute | None] = [None] * len(routes)
        for at, path in enumerate(paths):
            if not isinstance(path, RoutePath) or not path.is_final:
                continue
            if not routes[at].is_leased:
                results[at] = GuardedRoute(routes[at], None, None)
            elif path.lead is not Lead.NOWHERE:
                into[at] = path.lead.number if isinstance(path.lead, TunnelInterface) else None
        encoded = await self._routes.encode([routes[at] for at in into], [*into.values()])
        for at, each in zip(into, encoded, strict=True):
            if isinstance(each, EncodedRoute):
                guard = encode_guard(network_of(each.destination), ()) if into[at] is None else None
                results[at] = GuardedRoute(_for_repairs(routes[at], paths[at]), each, guard)
        return results

    async def send(self, routes: Sequence[GuardedRoute]) -> Sequence[Answer]:
        """Add routes that were encoded earlier. Raises KernelError."""
        async with self._changing:
            is_guarded = not any(await self._guards.send([each.guard for each in routes if each.guard]))
            if not is_guarded or any(await self._routes.send([e.encoded for e in routes if e.encoded])):
                # A next hop or an interface may have changed since.
                return await self._add([each.route for each in routes])
            self._wanted.update({each.route.destination: each.route for each in routes if each.encoded})
            of_sites = [each.route for each in routes if not each.encoded]
            answers = iter(await self._add(of_sites) if of_sites else ())
        return [None if each.encoded else next(answers) for each in routes]

    async def repair(self) -> Repaired:
        """Add the routes that the kernel has lost, with their present next hops. Raises KernelError."""
        await self._follow_interfaces()
        wanted = tuple(self._wanted.values())
        present = await self._routes.present() if wanted else ()
        answers: list[Answer] = []
        async for part in in_turns(wanted, _REPAIRED_AT_ONCE):
            if missing := [route for route in part if route.destination not in present]:
                async with self._changing:
                    unchanged = [route for route in missing if self._wanted.get(route.destination) is route]
                    answers += await self._add(unchanged)
        answers += [
            _no_interface(to, path.problem) for to, (path, _) in self._provisional.items() if path.problem
        ]
        return Repaired(answers.count(None), str(next(filter(None, answers), "")))

    async def _follow_interfaces(self) -> None:
        """Replace the provisional routes whose interface has appeared."""
        if not self._provisional:
            return
        interfaces = await dump_tunnel_interfaces(self._route)
        async for part in in_turns(tuple(self._provisional.items()), _REPAIRED_AT_ONCE):
            if changed := [to for to, (path, own) in part if self._path(to, own, interfaces) != path]:
                async with self._changing:
                    await self._add([self._wanted[to] for to in changed if to in self._wanted])

    async def _add(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        carriers = await self._carriers(routes)
        paths = await self._paths(routes, carriers)
        await self._spare_own_networks(routes, paths)
        await self._guard(routes, paths)
        answers: list[Answer] = [path if isinstance(path, KernelError) else None for path in paths]
        leads = {index: path.lead for index, path in enumerate(paths) if isinstance(path, RoutePath)}
        guard = await GuardTables(self._route).prepare_device() if Lead.TO_GUARD in leads.values() else None
        into = {
            index: lead.number if isinstance(lead, TunnelInterface) else {Lead.TO_GUARD: guard}.get(lead)
            for index, lead in leads.items()
            if lead is not Lead.NOWHERE
        }
        results = await self._routes.add([routes[index] for index in into], interfaces=[*into.values()])
        if unrouted := [index for index in leads if index not in into]:
            results += await self._routes.delete([routes[index].destination for index in unrouted])
        for index, answer in zip((*into, *unrouted), results, strict=True):
            answers[index] = answer
        for route, path, own, answer in zip(routes, paths, carriers, answers, strict=True):
            if answer is None and isinstance(path, RoutePath):
                self._remember(route, path, own)
            elif route.destination in self._wanted:
                self._wanted[route.destination] = _for_repairs(route, path)
        # Packets routed into an interface pass the SPD twice, first without a matching policy, so a guard
        # would drop them.
        await self._guards.delete(
            [
                network_of(routes[index].destination)
                for index, lead in leads.items()
                if lead is not Lead.TOWARDS_PEER and answers[index] is None
            ]
        )
        return tuple(answers)

    async def _spare_own_networks(
        self, routes: Sequence[ClientRoute], paths: list[RoutePath | KernelError]
    ) -> None:
        """A route to a network of the gateway would cut off its hosts, and perhaps the gateway itself."""
        overlaps = await self._routes.overlaps(routes)
        for index, route in enumerate(routes):
            own = None if route.is_leased else overlaps.get(route.destination)
            if own is not None and paths[index] == _POLICY_BASED:
                reason = (
                    f"refusing to add a route to {route.destination}, which overlaps this gateway's own "
                    f"network {own}"
                )
                paths[index] = KernelError(reason, errno=errno.EEXIST)
            elif own is not None and isinstance(paths[index], RoutePath):
                # This is usual for the transfer network on a tunnel interface.
                paths[index] = RoutePath(Lead.NOWHERE)

    async def _guard(self, routes: Sequence[ClientRoute], paths: list[RoutePath | KernelError]) -> None:
        """Add the guard policies of policy-based routes. A route without its guard gets no path."""
        networks = {
            at: network_of(routes[at].destination) for at, path in enumerate(paths) if path == _POLICY_BASED
        }
        sources = {network: routes[at].sources for at, network in networks.items()}
        answers = zip(sources, await self._guards.add(sources), strict=True)
        unguarded = {network for network, refused in answers if refused is not None}
        for at, network in networks.items() if unguarded else ():
            if network in unguarded:
                reason = f"cannot add the policy that blocks unencrypted traffic to {routes[at].destination}"
                paths[at] = KernelError(reason, errno=errno.ENOBUFS)

    def _remember(self, route: ClientRoute, path: RoutePath, carriers: list[Carrier]) -> None:
        if path.lead is Lead.NOWHERE:
            self._wanted.pop(route.destination, None)
        else:
            self._wanted[route.destination] = _for_repairs(route, path)
        if not path.is_final:
            self._provisional[route.destination] = (path, carriers)
        elif self._provisional:
            self._provisional.pop(route.destination, None)

    async def delete(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        """Delete routes, and then their guards."""
        async with self._changing:
            for destination in destinations:
                self._wanted.pop(destination, None)
                self._provisional.pop(destination, None)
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

    async def _carriers(self, routes: Sequence[ClientRoute]) -> list[list[Carrier]]:
        ids = tuple(dict.fromkeys(carrier for route in routes for carrier in route.carriers))
        found = {carrier.id: carrier for carrier in await self._associations.find_carriers(ids)}
        return [[found[each] for each in route.carriers if each in found] for route in routes]

    async def _paths(
        self, routes: Sequence[ClientRoute], carriers: Sequence[list[Carrier]]
    ) -> list[RoutePath | KernelError]:
        is_scoped = any(each.mark or each.interface_id for own in carriers for each in own)
        interfaces = await dump_tunnel_interfaces(self._route) if is_scoped else []
        return [
            self._path(route.destination, own, interfaces)
            if own or not route.carriers
            else _no_interface(route.destination, "the client's SAs are not in the kernel")
            for route, own in zip(routes, carriers, strict=True)
        ]

    def _path(
        self, destination: Destination, carriers: list[Carrier], interfaces: list[TunnelInterface]
    ) -> RoutePath | KernelError:
        try:
            return path_for(carriers, interfaces, table=self._routes.table)
        except NoInterfaceError as error:
            return _no_interface(destination, str(error))


def _for_repairs(route: ClientRoute, path: RoutePath | KernelError) -> ClientRoute:
    """A policy-based route does not depend on its SAs, which may be gone at the time of a repair."""
    return replace(route, carriers=()) if path == _POLICY_BASED else route


def _no_interface(destination: Destination, reason: str) -> KernelError:
    return KernelError(f"no-interface: {destination}: {reason}", errno=errno.ENODEV)
