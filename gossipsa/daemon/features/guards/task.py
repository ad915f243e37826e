"""Runs both kinds of guards. The reconciler and the address holder call them before traffic moves."""

from __future__ import annotations

from functools import partial

import trio

from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.core.model.effects import (
    NoteClientNetworks,
)
from gossipsa.core.model.inputs import ClientChanged, IkeDaemonStarted
from gossipsa.daemon.features.guards.charon_pools import read_pools
from gossipsa.daemon.features.guards.move_guards import MoveGuards
from gossipsa.daemon.features.guards.network_guards import MESSAGES, NetworkGuards
from gossipsa.daemon.features.task import Daemon, Task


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
        self._kernel, self._is_linked = daemon.kernel, trio.Event()
        self._has_xfrm = configuration.xfrm is not None
        daemon.owned.listen(self.moves.client_changed)
        self.effects[NoteClientNetworks] = self._note
        self.topics[MESSAGES] = self.networks.hear

    async def prepare(self, nursery: trio.Nursery) -> None:
        await nursery.start(self.networks.run)
        nursery.start_soon(self.moves.run)
        if self._has_xfrm:
            nursery.start_soon(self._create_device)

    def follow(self, event: IkeDaemonEvent) -> None:
        if isinstance(event, IkeDaemonStarted) and not event.obstacle:
            self._is_linked.set()

    async def _create_device(self) -> None:
        """The daemon starts without the guards' device if charon's files lack the HA link."""
        from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel  # noqa: PLC0415

        await self._is_linked.wait()
        if isinstance(self._kernel, XfrmKernel):
            await self._kernel.create_guard_device()

    def with_lessor(self, event: IkeDaemonEvent) -> IkeDaemonEvent:
        """Name the other gateway from whose pool a client has its virtual IP, if there is one."""
        if isinstance(event, ClientChanged) and (lessor := self.networks.lessor_of(event.state)):
            return ClientChanged(event.client, event.state, lessor, event.new_keys)
        return event

    def _note(self, effect: NoteClientNetworks) -> None:
        self.networks.note(effect)
        self.moves.note(effect)
