"""Guards a site at its home gateway while another gateway serves it, also if no move has left a guard here.

After a reboot, the gateway knows only the site's network. The copy tells it the tunnel's local selectors.
A site that has logged in again elsewhere names another home in its record, so its network decides.
"""

import trio

from gossipsa.backends.kernel.backend import ClientRoute
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel
from gossipsa.backends.reconciler.client_parts import client_routes
from gossipsa.core.model.effects import NoteClientNetworks
from gossipsa.daemon.features.guards.network_guards import NetworkGuards
from gossipsa.daemon.features.refusals import Refusals
from gossipsa.daemon.features.task import Daemon
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId

_PAUSE_S = 1.0


class SitesAway:
    def __init__(self, daemon: Daemon, networks: NetworkGuards) -> None:
        self._daemon, self._networks = daemon, networks
        self._refusals = Refusals(daemon, "guard-refused", "guards of moved sites")
        self._waiting: dict[ClientId, list[ClientRoute]] = {}
        self._noted = trio.Event()

    def note(self, effect: NoteClientNetworks) -> None:
        """Learn from a record. Never blocks."""
        is_away = effect.owner.gateway != self._daemon.inspection.name and self._networks.guards_own(
            effect.state
        )
        sites = [route for route in client_routes(effect.state) if not route.is_leased] if is_away else []
        if sites and effect.client is not None:
            self._waiting[effect.client] = sites
            self._noted.set()

    async def run(self, kernel: XfrmKernel) -> None:
        while True:
            await self._noted.wait()
            self._noted = trio.Event()
            waiting, self._waiting = self._waiting, {}
            routes = [
                route
                for client, sites in waiting.items()
                if self._daemon.owned.record(client) is None
                for route in sites
                if not kernel.departure_routes.is_guarded_for_good(route.destination)
            ]
            try:
                for error in filter(None, await kernel.guard_departing(routes, lasting=True)):
                    raise error
                self._refusals.note("")
            except KernelError as error:
                self._refusals.note(str(error))
                self._waiting = waiting | self._waiting
                self._noted.set()
            await trio.sleep(_PAUSE_S)
