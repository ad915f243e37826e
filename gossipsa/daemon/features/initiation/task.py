"""Runs the `Initiator`."""

import trio

from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.backends.strongswan.adapter import Charon
from gossipsa.core.model.effects import (
    NoteClientNetworks,
)
from gossipsa.daemon.features.initiation.initiator import Initiator
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.identifiers import IpAddress


class InitiationTask(Task):
    def __init__(self, initiator: Initiator) -> None:
        super().__init__()
        self._initiator = initiator
        self.effects[NoteClientNetworks] = lambda effect: initiator.note(effect.state)

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._initiator.run)

    def follow(self, event: IkeDaemonEvent) -> None:
        self._initiator.follow(event)

    async def before_addresses(self, addresses: list[IpAddress]) -> None:
        for address in addresses:
            await self._initiator.before_arrival(address)


def open_initiation(daemon: Daemon) -> Task:
    """The task; an idle one if an embedding program has supplied another IKE daemon."""
    configuration = daemon.configuration()
    if configuration.charon is None or not isinstance(daemon.ike, Charon):
        return Task()
    return InitiationTask(
        Initiator(
            daemon.ike, configuration.charon, configuration.gateway.addresses, daemon.inspection, daemon.tell
        )
    )
