"""The tasks of all features as one object, which `service` calls."""

from collections.abc import Mapping

import trio

from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.backends.kernel.backend import IkeDatagram
from gossipsa.core.model.effects import (
    Effect,
    HeardFromGateway,
    Report,
)
from gossipsa.core.model.inputs import FaultsFound, Input
from gossipsa.daemon.clients.counters import Traffic
from gossipsa.daemon.features.guards.task import GuardsTask
from gossipsa.daemon.features.registry import FEATURES
from gossipsa.daemon.features.task import Daemon, EffectHandler
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.status import GatewayStatus


class RunningFeatures:
    """Opens the tasks that the configuration needs, and passes each call of a `Task` method to all of them.

    Attributes:
        guards: the only feature that failover cannot do without. The daemon calls it by name, so that it
            cannot be left out unnoticed.
    """

    def __init__(self, daemon: Daemon) -> None:
        needed = (feature.task(daemon.configuration()) for feature in FEATURES)
        tasks = self._tasks = [open_task(daemon) for open_task in needed if open_task is not None]
        (self.guards,) = (task for task in tasks if isinstance(task, GuardsTask))
        self.requests = {name: handle for task in tasks for name, handle in task.requests.items()}
        self.streams = {name: handle for task in tasks for name, handle in task.streams.items()}
        self.topics = [each for task in tasks for each in task.topics.items()]
        self._hearers = [task.hears_clients for task in tasks if task.hears_clients]
        self.effects: dict[type[Effect], list[EffectHandler]] = {}
        self._observers: dict[str, list[EffectHandler]] = {}
        for task in tasks:
            for name, observe in task.events.items():
                self._observers.setdefault(name, []).append(observe)
            for kind, handle in task.effects.items():
                self.effects.setdefault(kind, []).append(handle)

    def observe(self, report: Report) -> None:
        for observe in self._observers.get(report.event, ()):
            observe(report)

    def hear(self, heard: HeardFromGateway) -> bool:
        """Pass another gateway's message to the task with its topic. Returns False if there is none."""
        for topic, handle in self.topics:
            if topic.includes(heard.message):
                handle(heard)
                return True
        return False

    def hear_client(self, datagram: IkeDatagram) -> None:
        for hear in self._hearers:
            hear(datagram)

    def hear_traffic(self, changes: list[Traffic]) -> None:
        for task in self._tasks:
            if task.hears_traffic:
                task.hears_traffic(changes)

    async def prepare(self, nursery: trio.Nursery) -> None:
        for task in self._tasks:
            await task.prepare(nursery)

    async def start(self, nursery: trio.Nursery) -> None:
        for task in self._tasks:
            await task.start(nursery)

    async def before_stop(self) -> None:
        for task in self._tasks:
            await task.before_stop()

    async def finish(self) -> None:
        # Leasing must go on while the later tasks wait for the disk.
        for task in reversed(self._tasks):
            await task.finish()

    def stop_obstacle(self) -> str:
        return next(filter(None, (task.stop_obstacle() for task in self._tasks)), "")

    def reloaded(self) -> None:
        for task in self._tasks:
            task.reloaded()

    def follow(self, event: IkeDaemonEvent) -> None:
        for task in self._tasks:
            task.follow(event)

    def answered(self, answer: Input) -> None:
        for task in self._tasks:
            task.answered(answer)

    async def before_clients(self, clients: list[ClientId]) -> None:
        for task in self._tasks:
            await task.before_clients(clients)

    async def before_addresses(self, addresses: list[IpAddress]) -> None:
        for task in self._tasks:
            await task.before_addresses(addresses)

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        for task in self._tasks:
            status = task.add_status(status)
        return status

    def add_faults(self, faults: FaultsFound) -> FaultsFound:
        for task in self._tasks:
            faults = task.add_faults(faults)
        return faults

    def counts(self) -> Mapping[str, int]:
        return {name: count for task in self._tasks for name, count in task.counts().items()}
