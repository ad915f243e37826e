"""Prepares the guards against NAT for every known site, and guards a site that is away from its home gateway.

After a reboot, that gateway knows only the site's network. The copy tells it the tunnel's local selectors.
A site that has logged in again elsewhere names another home in its record, so its network decides.
"""

import trio

from gossipsa.backends.kernel.backend import ClientRoute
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
        routes = [
            route
            for client, sites in away.items()
            if self._daemon.owned.record(client) is None
            for route in sites
            if not kernel.departure_routes.is_guarded_for_good(route.destination)
        ]
        for error in filter(None, await kernel.guard_departing(routes, lasting=True)):
            raise error
        if new := self._versions - kernel.nat_guards.versions_with_sites:
            kernel.nat_guards.versions_with_sites |= new
            await kernel.nat_guards.update(new)
