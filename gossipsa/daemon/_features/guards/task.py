"""Runs both kinds of guards. The reconciler and the address holder call them before traffic moves."""

from __future__ import annotations

from functools import partial

import trio

from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.core.model.effects import (
    NoteClientNetworks,
)
from gossipsa.core.model.inputs import ClientChanged
from gossipsa.daemon._features.guards.charon_pools import read_pools
from gossipsa.daemon._features.guards.move_guards import MoveGuards
from gossipsa.daemon._features.guards.network_guards import MESSAGES, NetworkGuards
from gossipsa.daemon._features.task import Daemon, Task


class GuardsTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        configuration, inspection = daemon.configuration(), daemon.inspection
        self.moves = MoveGuards(
            daemon.kernel,
            configuration.gateway.addresses,
            is_owned=lambda client: daemon.owned.record(client) is not None,
            copies=inspection.copied_clients,
            report=daemon.report,
        )
        self.networks = NetworkGuards(
            inspection.name,
            daemon.kernel,
            directory=configuration.state_directory,
            read_pools=partial(read_pools, configuration.charon),
            live_peers=inspection.live_peers,
            tell=daemon.tell,
            report=daemon.report,
        )
        daemon.owned.listen(self.moves.client_changed)
        self.effects[NoteClientNetworks] = self._note
        self.topics[MESSAGES] = self.networks.hear

    async def prepare(self, nursery: trio.Nursery) -> None:
        await nursery.start(self.networks.run)
        nursery.start_soon(self.moves.run)

    def with_lessor(self, event: IkeDaemonEvent) -> IkeDaemonEvent:
        """Name the other gateway from whose pool a client has its virtual IP, if there is one."""
        if isinstance(event, ClientChanged) and (lessor := self.networks.lessor_of(event.state)):
            return ClientChanged(event.client, event.state, lessor)
        return event

    def _note(self, effect: NoteClientNetworks) -> None:
        self.networks.note(effect)
        self.moves.note(effect)
