"""Tells the core which address groups this host could not place, before a failover needs them."""

from __future__ import annotations

from contextlib import closing, suppress

import trio

from gossipsa.backends._netlink.framing import NETLINK_ROUTE
from gossipsa.backends._netlink.sockets import RequestSocket
from gossipsa.backends.addresses._devices import HostDevices
from gossipsa.core.model._address_evidence import GroupsChecked
from gossipsa.daemon._features.task import Daemon, Task
from gossipsa.errors import KernelError

_INTERVAL_S = 2.0


class GroupsTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._daemon = daemon

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._run)

    async def _run(self) -> None:
        told = GroupsChecked(obstacles={})
        with closing(RequestSocket(NETLINK_ROUTE, timeout_s=5)) as kernel:
            while True:
                with suppress(KernelError):
                    if (found := await self._check(await HostDevices.read(kernel))) != told:
                        await self._daemon.tell(told := found)
                await trio.sleep(_INTERVAL_S)

    async def _check(self, host: HostDevices) -> GroupsChecked:
        configuration = self._daemon.configuration()
        service = configuration.gateway.addresses
        held = filter(service.is_elected, self._daemon.inspection.address_holders())
        obstacles = {}
        for first in {*service.named, *held}:
            if obstacle := await host.obstacle(configuration.address_means.group_of(first)):
                obstacles[first] = obstacle
        return GroupsChecked(obstacles=obstacles)
