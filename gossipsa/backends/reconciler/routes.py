"""The routes to clients. Two connections of one peer share theirs."""

from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import ip_network

from msgspec.structs import replace

from gossipsa.backends.kernel.backend import Answer, ClientRoute, Destination, Kernel
from gossipsa.backends.reconciler.calls import Batch, Calls
from gossipsa.backends.reconciler.client_parts import client_routes
from gossipsa.backends.reconciler.entry import Entry
from gossipsa.backends.reconciler.shared_use import SharedUse
from gossipsa.identifiers import ClientId, IpAddress

_SHARERS_MAX = 4
"""Enough to show that a route has several interfaces. Hundreds of tenants may have the same network."""
MOVED_SITES_MAX = 65_536
type NetworksBehind = Callable[[Sequence[ClientId]], Awaitable[Mapping[ClientId, Sequence[IpAddress]]]]
"""Asks the IKE daemon for the first address of each remote traffic selector of these clients."""


class MovedSites:
    """The networks of sites that have moved here. Their later sessions here need the routes too.

    Args:
        known: those of an earlier instance, oldest first.
        keep: gets a live view of all networks when one is added. Must not block.
    """

    def __init__(
        self,
        known: Iterable[Destination],
        keep: Callable[[Collection[Destination]], None],
    ) -> None:
        self._networks = dict.fromkeys(known)
        self._keep = keep

    def has_any(self, routes: Iterable[ClientRoute]) -> bool:
        return any(route.destination in self._networks for route in routes)

    def add(self, routes: Iterable[ClientRoute]) -> None:
        for route in routes:
            if not route.is_leased and route.destination not in self._networks:
                if len(self._networks) >= MOVED_SITES_MAX:
                    del self._networks[next(iter(self._networks))]
                self._networks[route.destination] = None
                self._keep(self._networks.keys())


@dataclass(slots=True)
class _Routed:
    is_ours: bool
    """False if the gateway's own configuration routes the client."""
    generation: int = 0
    routes: tuple[ClientRoute, ...] = ()


class Routes:
    """Adds and deletes routes.

    Args:
        announces_own: also add routes for clients that connected here, not only for those that moved here.

    Attributes:
        inherited: the generations of the routes that an earlier instance left.
    """

    def __init__(
        self,
        kernel: Kernel,
        calls: Calls,
        entries: Mapping[ClientId, Entry],
        *,
        announces_own: bool,
        moved_sites: MovedSites,
    ) -> None:
        self._kernel = kernel
        self._calls = calls
        self._entries = entries
        self._announces_own = announces_own
        self._clients: dict[ClientId, _Routed] = {}
        self._destinations: SharedUse[Destination] = SharedUse()
        self._spared: SharedUse[Destination] = SharedUse()
        """The inherited routes of clients whose CHILD_SAs only the IKE daemon knows."""
        self._moved_sites = moved_sites
        self.inherited: dict[Destination, int] = {}

    def want(self, entry: Entry, generation: int, *, has_moved: bool) -> None:
        """Have a client routed. Its generation never falls."""
        routed = self._clients.setdefault(entry.client, _Routed(self._announces_own))
        routed.is_ours |= has_moved
        routed.generation = max(generation, routed.generation)
        entry.has_stale_routes = True

    def note_added(self, client: ClientId, routes: tuple[ClientRoute, ...], generation: int) -> None:
        """Record the routes that are sent with an armed client's SAs."""
        self._clients[client] = _Routed(True, generation, routes)
        self._note_moved(routes)
        self._destinations.take(client, [route.destination for route in routes])

    def is_taken(self, routes: tuple[ClientRoute, ...], generation: int) -> bool:
        """Tell whether another site has one of the routes, or an earlier instance left a later generation."""
        if any(not each.is_leased and each.destination in self._destinations for each in routes):
            return True
        inherited = self.inherited
        return bool(inherited) and any(inherited.get(each.destination, 0) > generation for each in routes)

    def generation_of(self, client: ClientId) -> int:
        return self._clients[client].generation if client in self._clients else 0

    def is_outdated(self, entry: Entry) -> bool:
        """Tell whether the routes no longer match the SAs, which may be bound to another interface now."""
        routed = self._clients.get(entry.client)
        return routed is not None and routed.is_ours and routed.routes != client_routes(entry.state)

    async def add(self, batch: Batch) -> None:
        """Add the clients' routes, and delete those that they no longer need."""
        kernel, calls, entries = self._kernel, self._calls, list(batch)
        outdated = {entry: self._update(entry) for entry in entries}
        await calls.kernel(batch, kernel.add_routes, self._ranked, retry=True)
        rest = Batch(entries)
        shrunk = rest.where(outdated.__getitem__)
        await calls.kernel(shrunk, kernel.delete_routes, lambda e: self._unused(outdated[e]), retry=True)
        await calls.kernel(rest, kernel.end_departures, lambda entry: self._destinations.of(entry.client))
        for entry, reason in rest.failures():
            batch.fail(entry, reason)

    async def delete(self, batch: Batch) -> None:
        """Delete the clients' routes, unless another client has their addresses now."""
        await self._calls.kernel(batch, self._kernel.delete_routes, self._release, retry=True)

    async def delete_unused(self, behind: NetworksBehind) -> list[Answer]:
        """Delete the routes that no client needs. Raises KernelError, and the errors of `behind`."""
        unused = self._unused(await self._calls.in_time(self._kernel.routes()))
        if unused and (keyless := list(filter(self._lacks_keys, self._entries))):
            self._spare(unused, await behind(keyless))
        return await self._calls.kernel_items(self._kernel.delete_routes, self._unused(unused), retry=True)

    def _spare(self, routed: list[Destination], starts: Mapping[ClientId, Sequence[IpAddress]]) -> None:
        networks = {ip_network(each): each for each in routed}
        lengths = {each.prefixlen for each in networks}
        for client in filter(self._lacks_keys, starts):
            around = ((it, bits) for it in starts[client] for bits in lengths if bits <= it.max_prefixlen)
            self._spared.take(client, filter(None, (networks.get(ip_network(it, False)) for it in around)))

    def _lacks_keys(self, client: ClientId) -> bool:
        return client in self._entries and self._entries[client].state.lacks_keys

    def _unused(self, destinations: Iterable[Destination]) -> list[Destination]:
        return [each for each in destinations if each not in self._destinations and each not in self._spared]

    def _update(self, entry: Entry) -> tuple[Destination, ...]:
        routed, routes = self._clients[entry.client], client_routes(entry.state)
        released = self._destinations.release(entry.client)
        self._destinations.take(entry.client, [route.destination for route in routes])
        if not entry.state.lacks_keys:
            released += self._spared.release(entry.client)
        for route in routes if self.inherited else ():
            if route.destination in self.inherited:
                # The record may have been lost in the restart. A former owner's route must not win again.
                self.want(entry, self.inherited[route.destination], has_moved=True)
        routed.is_ours = routed.is_ours or self._moved_sites.has_any(routes)
        routed.routes = routes if routed.is_ours else ()
        self._note_moved(routed.routes)
        return released if routed.is_ours else ()

    def _note_moved(self, routes: tuple[ClientRoute, ...]) -> None:
        if not self._announces_own:
            self._moved_sites.add(routes)

    def _ranked(self, entry: Entry) -> list[ClientRoute]:
        """Return a client's routes, each with the SAs and the highest generation of all that share it."""
        routes = []
        for route in self._clients[entry.client].routes:
            users, carriers = self._destinations.users_of(route.destination), route.carriers
            for other in users[:_SHARERS_MAX]:
                if other != entry.client and other in self._entries:
                    for each in client_routes(self._entries[other].state):
                        carriers += each.carriers if each.destination == route.destination else ()
            routes.append(
                replace(route, carriers=carriers, generation=max(map(self.generation_of, users)) or None)
            )
        return routes

    def _release(self, entry: Entry) -> tuple[Destination, ...]:
        client, generation = entry.client, self.generation_of(entry.client)
        self._clients.pop(client, None)
        # An earlier instance may have added routes that this one did not record.
        self._destinations.take(client, self._spared.release(client))
        self._destinations.take(client, (route.destination for route in client_routes(entry.state)))
        destinations, unused = self._destinations.of(client), self._destinations.release(client)
        for destination in destinations:
            # The route keeps its metric, so the clients that remain take over its generation.
            for other in self._destinations.users_of(destination):
                self._clients[other].generation = max(generation, self.generation_of(other))
        for destination in unused:
            self.inherited.pop(destination, None)
        return unused
