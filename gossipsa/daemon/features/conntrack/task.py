"""Runs the `FlowKeeper`, and holds arriving traffic back until its entries are in the kernel."""

import trio

from gossipsa.core.model.effects import (
    DeleteFlows,
    WriteFlows,
)
from gossipsa.daemon.features.conntrack.flow_keeper import FlowKeeper
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.identifiers import ClientId, IpAddress


class ConntrackTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._flows = FlowKeeper(
            daemon.configuration(), daemon.kernel, tell=daemon.tell, report=daemon.report
        )
        daemon.owned.listen(self._flows.client_changed)
        self.effects[WriteFlows] = self.effects[DeleteFlows] = self._flows.submit

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._flows.run)

    async def before_clients(self, clients: list[ClientId]) -> None:
        await self._flows.written(clients)

    async def before_addresses(self, addresses: list[IpAddress]) -> None:
        await self._flows.written(addresses)
