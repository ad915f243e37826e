"""Follows charon's pools and the held addresses, and keeps the pools' routes in step."""

import socket
from contextlib import closing

import trio

from gossipsa.backends.addresses.host import HostAddresses, is_floating
from gossipsa.backends.addresses.route import DEVICE
from gossipsa.backends.netlink import changes
from gossipsa.backends.strongswan.files.configured_pools import ConfiguredPools, Pools
from gossipsa.core.model.effects import AddressesProven
from gossipsa.core.model.inputs import RoutesTracked
from gossipsa.daemon.clients.counters import Traffic
from gossipsa.daemon.features.refusals import Refusals
from gossipsa.daemon.features.routed.pool_routes import route_pools
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress

_REPAIR_S = 1.0
"""How often the routes are checked without a change of the host's addresses."""
_SILENT_S = 5.0
_READ_S = 10.0
"""How often charon's files are checked."""


class RoutedTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._daemon = daemon
        self._refusals = Refusals(daemon, "route-refused", "pool routes")
        self._pools: Pools = {}
        self._heard_s = -_SILENT_S
        self._tracked: RoutesTracked | None = None
        self._proven: frozenset[IpAddress] = frozenset()
        self._wait = trio.CancelScope()
        """Cancelled when the routes must be checked at once."""
        self.hears_traffic = self._hear_traffic
        self.effects[AddressesProven] = self._note_proven

    def _note_proven(self, effect: AddressesProven) -> None:
        self._proven = effect.addresses
        self._wait.cancel()

    def _hear_traffic(self, traffic: list[Traffic]) -> None:
        if any(received > 0 for _, received, _ in traffic):
            self._heard_s = trio.current_time()

    async def _follow_tracked_routes(self) -> None:
        lacks_route = any(
            each.state == "failed" and each.name.startswith("route ")
            for each in self._daemon.inspection.tracked()
        )
        peers = self._daemon.ike.ikev1_peers()
        tracked = RoutesTracked(is_missing=lacks_route, with_ikev1=frozenset(each.local for each in peers))
        if tracked != self._tracked:
            self._tracked = tracked
            await self._daemon.tell(tracked)

    def _is_offline(self) -> bool:
        """A site without its provider must not draw the replies for the clients that it has lost."""
        lacks_route = self._tracked is not None and self._tracked.is_missing
        return lacks_route and trio.current_time() - self._heard_s >= _SILENT_S

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._run)

    async def _run(self) -> None:
        """Reading large files must not delay a route."""
        configured = ConfiguredPools()
        self._pools = await configured.read()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._follow_addresses)
            while True:
                await trio.sleep(_READ_S)
                self._pools = await configured.read()

    async def _follow_addresses(self) -> None:
        while True:
            try:
                with closing(HostAddresses()) as host, changes.subscribe(changes.ADDRESSES) as notifications:
                    while True:
                        self._wait = trio.CancelScope()
                        await self._route(host)
                        self._refusals.note("")
                        with self._wait, trio.move_on_after(_REPAIR_S):
                            await changes.next_change(notifications)
            except KernelError as error:
                self._refusals.note(str(error))
                await trio.sleep(_REPAIR_S)

    async def _route(self, host: HostAddresses) -> None:
        await self._follow_tracked_routes()
        configuration = self._daemon.configuration()
        method, xfrm = configuration.address_backend, configuration.xfrm
        assert xfrm is not None
        try:
            device = socket.if_nametoindex(method.interface or DEVICE)
        except OSError:
            # The device comes with the first address.
            return
        held = [each for each in await host.listed() if each.interface == device and is_floating(each.metric)]
        pools = self._pools if method.announce_pools and not self._is_offline() else {}
        await route_pools(
            host,
            pools,
            held,
            proven=self._proven,
            table=xfrm.routing_table,
            protocol=xfrm.routing_protocol,
            device=device,
        )
