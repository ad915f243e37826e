"""Tells the core which address groups this host could not place, before a failover needs them.

It also has the gateway examined when its routes change, for the comparison in `inner_routes`.
"""

from collections.abc import Callable
from contextlib import closing, suppress

import trio
from msgspec.structs import replace

from gossipsa.backends.addresses.devices import HostDevices
from gossipsa.backends.netlink import changes
from gossipsa.backends.netlink.framing import NETLINK_ROUTE
from gossipsa.backends.netlink.routes import MAIN_TABLE
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.packets import bpf
from gossipsa.core.model.inputs import GroupsChecked
from gossipsa.daemon.features.groups.conflicts import find_claimants
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress
from gossipsa.status import GatewayStatus

_INTERVAL_S, _CONFLICTS_S = 2.0, 10.0
_TABLE_AT, _PROTOCOL_AT = 20, 21
_OPERATORS_PROTOCOLS = (3, 4)
"""Boot and static. Routing daemons and moved clients change routes all the time."""


class GroupsTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._daemon = daemon
        self._conflicts: tuple[str, ...] = ()

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._run)
        nursery.start_soon(self._watch_conflicts)
        nursery.start_soon(follow_routes, self._daemon.examine)

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        return replace(status, address_conflicts=self._conflicts)

    async def _watch_conflicts(self) -> None:
        """A claim counts if it is repeated, because one answer can be part of a move."""
        found: dict[IpAddress, str] = {}
        with closing(RequestSocket(NETLINK_ROUTE, timeout_s=5)) as kernel:
            while True:
                await trio.sleep(_INTERVAL_S if found else _CONFLICTS_S)
                with suppress(KernelError):
                    before, found = found, await find_claimants(await self._held_devices(kernel))
                    self._conflicts = tuple(
                        f"holds {address}, but another host ({hardware}) also answers for it on the LAN"
                        for address, hardware in found.items()
                        if address in before
                    )

    async def _held_devices(self, kernel: RequestSocket) -> dict[IpAddress, str]:
        inspection, configuration = self._daemon.inspection, self._daemon.configuration()
        held = [address for address, name in inspection.address_holders().items() if name == inspection.name]
        if not held:
            return {}
        host = await HostDevices.read(kernel)
        firsts = filter(configuration.gateway.addresses.is_elected, held)
        members = [each for first in firsts for each in configuration.address_backend.group_of(first).members]
        return {each.address: device for each in members if (device := await host.device_of(each))}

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
            if obstacle := await host.obstacle(configuration.address_backend.group_of(first)):
                obstacles[first] = obstacle
        return GroupsChecked(obstacles=obstacles)


async def follow_routes(changed: Callable[[], None]) -> None:
    """Call `changed` after each change of the operator's routes in the main table, until cancelled."""
    only: list[bpf.Instruction] = []
    for protocol in _OPERATORS_PROTOCOLS:
        tests = [(bpf.LOAD_BYTE, _TABLE_AT, MAIN_TABLE), (bpf.LOAD_BYTE, _PROTOCOL_AT, protocol)]
        only += bpf.if_all(tests, bpf.ACCEPT)
    with suppress(KernelError), changes.subscribe(changes.ROUTES, only=[*only, bpf.DROP]) as notifications:
        while True:
            await changes.next_change(notifications, gather_s=_INTERVAL_S)
            changed()
