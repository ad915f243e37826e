"""Prepares the guards against NAT for every known site, and guards a site that is away from its home gateway.

After a reboot, that gateway knows only the site's network. The copy tells it the tunnel's local selectors.
A site that has logged in again elsewhere names another home in its record, so its network decides.
"""

from collections.abc import Collection

import trio

from gossipsa.backends.kernel.backend import ClientRoute, Destination
from gossipsa.backends.kernel.covering_network import network_of
from gossipsa.backends.kernel.prefix import prefix_of
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel
from gossipsa.backends.reconciler.client_parts import client_networks, client_routes
from gossipsa.core.model.effects import NoteClientNetworks
from gossipsa.daemon.features.guards.network_guards import NetworkGuards
from gossipsa.daemon.features.refusals import Refusals
from gossipsa.daemon.features.task import Daemon
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId

_PAUSE_S = 1.0


class SiteGuards:
    def __init__(self, daemon: Daemon, networks: NetworkGuards) -> None:
        self._daemon, self._networks = daemon, networks
        self._refusals = Refusals(daemon, "guard-refused", "guards of sites")
        self._versions: set[int] = set()
        self._away: dict[ClientId, list[ClientRoute]] = {}
        """The sites that may still lack their guard."""
        self._noted = trio.Event()

    def note(self, effect: NoteClientNetworks) -> None:
        """Learn from a record. Never blocks."""
        state = effect.state
        if effect.client is None or len(client_networks(state)) == len(state.ike_sa.virtual_addresses):
            return
        sites = [route for route in client_routes(state) if not route.is_leased]
        self._versions.update(route.destination.version for route in sites)
        if effect.owner.gateway != self._daemon.inspection.name and self._networks.guards_own(state):
            self._away[effect.client] = sites
        self._noted.set()

    async def run(self, kernel: XfrmKernel) -> None:
        while True:
            await self._noted.wait()
            self._noted = trio.Event()
            away, self._away = self._away, {}
            try:
                await self._guard(kernel, away)
                self._refusals.note("")
            except KernelError as error:
                self._refusals.note(str(error))
                self._away = away | self._away
                self._noted.set()
            await trio.sleep(_PAUSE_S)

    async def _guard(self, kernel: XfrmKernel, away: dict[ClientId, list[ClientRoute]]) -> None:
        is_guarded = kernel.departure_routes.is_guarded_for_good
        routes = {
            it.destination: it for sites in away.values() for it in sites if not is_guarded(it.destination)
        }
        for served in self._served(routes):
            del routes[served]
        answers = await kernel.guard_departing([*routes.values()], lasting=True)
        # A site that has connected meanwhile found no guard to end.
        await kernel.end_departures(self._served(routes))
        for error in filter(None, answers):
            raise error
        if new := self._versions - kernel.nat_guards.versions_with_sites:
            kernel.nat_guards.versions_with_sites |= new
            await kernel.nat_guards.update(new)

    def _served(self, destinations: Collection[Destination]) -> list[Destination]:
        """A site may have a second tunnel to this gateway, whose NAT rule or mark a guard could defeat."""
        records = self._daemon.owned.records() if destinations else ()
        networks = {network for record in records for network in client_networks(record.state)}
        return [each for each in destinations if prefix_of(network_of(each)) in networks]
