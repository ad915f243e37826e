"""Reports changes of the gateway's IKE and mesh addresses to the core, and starts the `AddressHolder`."""

import logging
from collections.abc import Awaitable, Callable
from ipaddress import ip_address

import trio

from gossipsa.backends.addresses.unfinished import UnfinishedMoves
from gossipsa.backends.ike_daemon import IkeDaemon
from gossipsa.backends.kernel.backend import Kernel
from gossipsa.backends.kernel.repair import Repair
from gossipsa.core.model.effects import AddressEffect, Report
from gossipsa.core.model.ike_addresses import IkeAddresses
from gossipsa.core.model.inputs import (
    AddressAction,
    AddressesFound,
    AddressRequested,
    Input,
    MeshAddressFound,
)
from gossipsa.daemon.addresses.address_holder import AddressHolder
from gossipsa.daemon.addresses.host_address_list import follow_host_addresses
from gossipsa.daemon.addresses.mesh_address import MeshAddress
from gossipsa.daemon.addresses.own_addresses import OwnAddresses
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.features.guards.move_guards import MoveGuards
from gossipsa.daemon.metrics.counts import Counts
from gossipsa.daemon.state.state_files import read_pins
from gossipsa.errors import CallerError, KernelError
from gossipsa.identifiers import GatewayName, IpAddress
lazy from gossipsa.backends.addresses.backend import open_backend
lazy from gossipsa.backends.addresses.client_packets import ClientPackets
lazy from gossipsa.backends.addresses.host import HostAddresses, is_floating
lazy from gossipsa.backends.addresses.lan import LanBackend
lazy from gossipsa.backends.memory.addresses import MemoryBackend
lazy from gossipsa.backends.memory.kernel import MemoryKernel
lazy from gossipsa.daemon.addresses.filtered_link import FilteredLink
lazy from gossipsa.daemon.addresses.next_hops import NextHops, has_routing_daemon

logger = logging.getLogger(__name__)


class AddressWatch:
    """Tracks the addresses that the configuration does not fix, and passes on service address requests.

    Args:
        tell: passes an input to the core; may block.
        flows_written, guards, keep: see `AddressHolder`.
        kernel: needed only if it is the in-memory kernel, which holds service addresses itself.
        gained: is called when the host has a new address, from gossipsa or from another program.
    """

    def __init__(
        self,
        configuration: Configuration,
        ike: IkeDaemon,
        *,
        tell: Callable[[Input], Awaitable[None]],
        counts: Counts | None = None,
        flows_written: Callable[[list[IpAddress]], Awaitable[None]] | None = None,
        guards: MoveGuards | None = None,
        keep: Callable[[Repair], Awaitable[None]] | None = None,
        kernel: Kernel | None = None,
        report: Callable[[Report], None],
        gained: Callable[[], None],
    ) -> None:
        self._gained = gained
        self.unfinished = UnfinishedMoves(report)
        self._kernel = kernel
        self._keep = keep
        self._guards = guards
        self._flows_written = flows_written
        self._counts = counts
        mesh = self._advertised = configuration.gateway.mesh_endpoint.address
        self._configuration = configuration
        self._tell = tell
        self._holder: AddressHolder | None = None
        self._of_clients = (
            OwnAddresses(
                mesh,
                first=configuration.gateway.local_ike_addresses,
                listen=configuration.listen.address,
                named=ike.local_addresses,
            )
            if configuration.finds_ike_addresses
            else None
        )
        self._of_mesh = MeshAddress(mesh) if configuration.listen.address.is_unspecified else None

    async def start(self, nursery: trio.Nursery) -> None:
        """Start the watchers in `nursery`.

        Raises:
            KernelError: changes of the host's addresses cannot be followed.
        """
        if self._configuration.gateway.addresses.has_any:
            open_holder = self._open_holder if self._configuration.xfrm else self._open_memory_holder
            self._holder = open_holder(self._configuration)
            nursery.start_soon(self._holder.run)
            nursery.start_soon(self.unfinished.run)
        if self._configuration.xfrm is not None:
            await nursery.start(follow_host_addresses, self._tell, self._gained)
        if self._of_clients is not None:
            await nursery.start(self._of_clients.follow, self._take_addresses)
        if self._of_mesh is not None:
            await nursery.start(self._of_mesh.follow, self._take_mesh_address)

    def hold(self, effect: AddressEffect) -> None:
        """Queue an effect on a service address. Never blocks."""
        assert self._holder is not None
        self._holder.submit(effect)

    def announce_again(self) -> None:
        """Another program, such as keepalived, may have led the routers to another host."""
        if self._holder is not None:
            self._holder.announce_again()

    async def ask(self, address: str, action: str, to: str) -> None:
        """Pass on the operator's request to move, pin or unpin a service address. Raises CallerError."""
        if self._holder is None:
            raise CallerError(
                "this gateway has no service addresses configured; set `own` or `takes` under `[addresses]`"
            )
        try:
            request = AddressRequested(
                address=ip_address(address), action=AddressAction(action), to=GatewayName(to)
            )
        except ValueError as error:
            raise CallerError(str(error)) from None
        await self._tell(request)

    def _open_memory_holder(self, configuration: Configuration) -> AddressHolder:
        assert isinstance(self._kernel, MemoryKernel)
        backend = MemoryBackend(self._kernel, configuration.address_backend)
        return AddressHolder(
            backend,
            settings=configuration.gateway.addresses,
            listed=backend.listed,
            fixed=frozenset,
            tell=self._tell,
            keep=self._keep,
        )

    def _open_holder(self, configuration: Configuration) -> AddressHolder:
        assert configuration.xfrm is not None
        host = HostAddresses()

        gateway = configuration.gateway
        backend = open_backend(
            configuration.address_backend,
            host,
            protocol=configuration.xfrm.routing_protocol,
            table=configuration.xfrm.routing_table,
            unfinished=self.unfinished,
        )
        lan = backend if isinstance(backend, LanBackend) else None

        async def listed() -> list[IpAddress]:
            if lan is not None and lan.groups:
                try:
                    await lan.remove_leftovers(gateway.addresses.is_elected)
                except KernelError as error:
                    logger.warning("%s; it is in no group any more, so remove it with `ip`", error)
            # keepalived or the host's network configuration adds an address with its prefix, and without
            # gossipsa's metric. A wider network in `takes` may contain the host's own addresses.
            named = {each.address for each in configuration.address_backend.group}
            named.update(gateway.addresses.named if lan else ())
            return [
                each.address
                for each in await host.listed()
                if is_floating(each.metric) or not each.has_network or each.address in named
            ]

        return AddressHolder(
            backend,
            problems=lan.problems if lan else list,
            next_hops=NextHops(lan) if lan else None,
            link=FilteredLink(lan.groups[each.address] for each in configuration.address_backend.group)
            if lan
            else None,
            exports_routes=has_routing_daemon if lan else None,
            settings=gateway.addresses,
            listed=listed,
            fixed=lambda: frozenset(
                (gateway.mesh_endpoint.address, *gateway.ike_addresses, *gateway.translated_ike_addresses)
            ),
            is_in_one_place=configuration.address_backend.by != "route",
            tell=self._tell,
            counts=self._counts,
            flows_written=self._flows_written,
            guards=self._guards,
            keep=self._keep,
            companions=None if lan else configuration.address_backend.companions,
            route_generations=configuration.xfrm.route_metric_steps,
            packets=ClientPackets(self._tell),
            pinned=read_pins(configuration.state_directory),
        )

    def look_again(self) -> None:
        """Detect the IKE addresses again, because the IKE daemon's configuration has changed."""
        if self._of_clients is not None:
            self._of_clients.look_again()

    async def _take_addresses(self, local: tuple[IpAddress, ...]) -> None:
        found = IkeAddresses.of(local, (*self._configuration.public_ike_addresses, self._advertised))
        await self._tell(AddressesFound(addresses=found.public, translated=found.translated))

    async def _take_mesh_address(self, address: IpAddress) -> None:
        self._advertised = address
        if self._of_clients is not None:
            self._of_clients.move_to(address)
        await self._tell(MeshAddressFound(address=address))
