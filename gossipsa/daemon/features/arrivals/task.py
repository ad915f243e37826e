"""Stands in for the plugins of charon that ignore imported clients: `updown` and `farp`."""

from collections.abc import Callable

import trio

from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.core.model.effects import (
    Report,
)
from gossipsa.core.model.inputs import (
    ClientActivated,
    ClientImported,
    ClientRestored,
    IkeDaemonStarted,
    Input,
)
from gossipsa.daemon.clients.owned_clients import OwnedClients
from gossipsa.daemon.features.arrivals.charon_queries import CharonQueries
from gossipsa.daemon.features.arrivals.neighbour_proxy import NeighbourProxy
from gossipsa.daemon.features.arrivals.updown_scripts import UpdownScripts
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.daemon.gathered_inputs import GatheredInputs


class CharonPlugins:
    """Runs `UpdownScripts` and `NeighbourProxy`. Does nothing on a gateway without charon."""

    def __init__(
        self, settings: CharonSettings | None, owned: OwnedClients, *, report: Callable[[Report], None]
    ) -> None:
        self._parts: tuple[UpdownScripts | NeighbourProxy, ...] = ()
        self._scripts: UpdownScripts | None = None
        self._proxy: NeighbourProxy | None = None
        self._has_seen_charon = False
        if settings is not None:
            charon = CharonQueries(settings)
            self._scripts = UpdownScripts(owned, charon, report=report)
            self._proxy = NeighbourProxy(owned, charon, report=report)
            self._parts = (self._scripts, self._proxy)

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            for part in self._parts:
                nursery.start_soon(part.run)

    def charon_started(self, *, resumed: bool = True) -> None:
        # At the first connection, a charon without clients looks new, even if it has been drained.
        if self._proxy is not None and self._has_seen_charon and not resumed:
            self._proxy.stale.forget()
        self._has_seen_charon = True
        for part in self._parts:
            part.charon_started()

    def hear(self, answer: Input) -> None:
        """Look at the result of an effect on its way to the core."""
        for each in answer.inputs if isinstance(answer, GatheredInputs) else (answer,):
            if isinstance(each, ClientRestored):
                for part in self._parts:
                    part.restored(each.client)
            elif self._scripts is not None and isinstance(each, ClientActivated | ClientImported):
                self._scripts.activated(each.client)


class ArrivalsTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._plugins = CharonPlugins(daemon.configuration().charon, daemon.owned, report=daemon.report)

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._plugins.run)

    def follow(self, event: IkeDaemonEvent) -> None:
        if isinstance(event, IkeDaemonStarted):
            self._plugins.charon_started(resumed=event.resumed)

    def answered(self, answer: Input) -> None:
        self._plugins.hear(answer)
