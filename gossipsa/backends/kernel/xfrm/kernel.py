"""Implements the `Kernel` interface on Linux, by combining the other modules of this package."""

from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass

import trio

from gossipsa.backends.kernel.backend import (
    Answer,
    BlockedTraffic,
    ClientRoute,
    Destination,
    IkeDatagram,
    KernelSa,
    NewSa,
    OutboundBlock,
    SaChanges,
    SaExpireEvent,
    SaId,
    SetNumbers,
    SetPacketLimit,
)
from gossipsa.backends.kernel.covering_network import covering_network
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.backends.kernel.sa_keys import KeyedSa, SaKey
from gossipsa.backends.kernel.scope import Scope, scope_of
from gossipsa.backends.kernel.xfrm.counters import XfrmCounters
from gossipsa.backends.kernel.xfrm.hot_standby.buffers import XfrmBuffers
from gossipsa.backends.kernel.xfrm.ike_sockets import IkeSockets
from gossipsa.backends.kernel.xfrm.routing.absence_guards import AbsenceGuards
from gossipsa.backends.kernel.xfrm.routing.client_routes import ClientRoutes
from gossipsa.backends.kernel.xfrm.routing.departure_routes import DepartureRoutes
from gossipsa.backends.kernel.xfrm.routing.guard_tables import NETWORK_TABLES, GuardTables, table_for
from gossipsa.backends.kernel.xfrm.routing.ike_routes import IkeRoutes
from gossipsa.backends.kernel.xfrm.routing.nat_guards import NatGuards
from gossipsa.backends.kernel.xfrm.routing.route_paths import unusable_scopes
from gossipsa.backends.kernel.xfrm.routing.routes import Routes
from gossipsa.backends.kernel.xfrm.sad.expiry import ExpiryMonitor
from gossipsa.backends.kernel.xfrm.sad.limit_renewal import renew_limits
from gossipsa.backends.kernel.xfrm.sad.new_marks import NewMarks
from gossipsa.backends.kernel.xfrm.sad.sa_follower import SaFollower
from gossipsa.backends.kernel.xfrm.sad.security_associations import SecurityAssociations
from gossipsa.backends.kernel.xfrm.sad.traffic import TrafficLedger, TrafficMeter
from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import dump_tunnel_interfaces
from gossipsa.backends.kernel.xfrm.spd.departures import Departures
from gossipsa.backends.kernel.xfrm.spd.guards import Guards
from gossipsa.backends.kernel.xfrm.spd.policies import Policies, PolicyRecord
from gossipsa.backends.kernel.xfrm.spd.policy_ledger import PolicyLedger
from gossipsa.backends.kernel.xfrm.spd.policy_listing import PolicyListing
from gossipsa.backends.kernel.xfrm.upkeep.kept import KeptObjects
from gossipsa.backends.netlink.framing import NETLINK_ROUTE
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.config_files.setting_checks import SettingError, broken_rule, check_range
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.replay_window import WINDOW_PACKETS_MAX
from gossipsa.ipsec.traffic_selector import Network

_INTERFACE_IDS_FOUND_MAX = 64
"""The most XFRM interfaces on which to block a client of unknown scope. Each needs its own policies."""


@dataclass(frozen=True, slots=True, kw_only=True)
class XfrmSettings:
    """How gossipsa works on the running kernel.

    Raises:
        ConfigurationError: a number is out of its range.
    """

    routing_protocol: int = 118
    """The protocol number of the routes that gossipsa adds for virtual IPs and service addresses; 1 to 255.
    Have your routing daemon announce routes of this protocol. No other program on the host may use the
    number."""
    routing_table: int = 254
    """The routing table for gossipsa's routes; 254 is the main table."""
    route_metric: int = 118
    """The lowest metric of a client route. Any other route with the same destination and metric is
    replaced."""
    route_metric_steps: int = 800
    """A client route's metric starts just below `route_metric + route_metric_steps` and falls with each
    change of owner, so export it as the BGP MED; 0 to 900000. 0 keeps the metric at `route_metric`. Use the
    same values on all gateways. The default stays below IPv6's default metric, 1024."""
    ike_routing_table: int = 220
    """charon's routing table (`charon.routing_table`). A route that a killed charon left there is deleted
    when its client moves away. 0 never deletes any."""
    block_priority: int = 0
    """The priority of the XFRM policies that block a client's traffic while it is installed or removed. The
    number must be lower than any that the IKE daemon uses; charon's start at 1. The block of a site
    has the priority just ahead of the site's own policy, if that is a higher number."""
    announce_own_clients: bool = False
    """Whether gossipsa also adds routes for clients that connected to this gateway, for a routing daemon to
    announce. If false, it adds routes only for clients that moved here."""
    interface_ids: tuple[int, ...] = (0,)
    """XFRM interface IDs (`if_id_out`) on which to block clients whose child has no mark or `if_id` in
    swanctl.conf. A child that is not in the file is also blocked on the host's XFRM interfaces. 0 means
    traffic without an interface ID."""
    replay_window_packets: int = 64
    """The replay window of the SAs that gossipsa installs itself; 1 to 4096. SAs that the IKE daemon installs
    keep their own."""
    answer_timeout_s: float = 5.0
    """How long the kernel may take to answer a batch of netlink requests. Loading a cipher module can take
    some seconds."""
    event_buffer_bytes: int = 8 * 1024 * 1024
    """The receive buffer of each netlink socket for XFRM events. The default holds some thousand events."""
    limit_events_max: int = 4096
    """How many kernel notifications about packet limits may be queued; 1 to 1048576."""
    ike_messages_max: int = 1024
    """How many captured IKE messages may be queued; 1 to 1048576."""
    ike_port: int = 500
    ike_nat_port: int = 4500
    """The IKE daemon's ports."""

    def __post_init__(self) -> None:
        ranges = {
            "routing_protocol": (1, 255),
            "routing_table": (1, 2**32 - 1),
            "route_metric": (0, 2**32 - 1),
            "route_metric_steps": (0, 900_000),
            "ike_routing_table": (0, 2**32 - 1),
            "block_priority": (0, 2**32 - 1),
            "replay_window_packets": (1, WINDOW_PACKETS_MAX),
            "limit_events_max": (1, 2**20),
            "ike_messages_max": (1, 2**20),
            "ike_port": (1, 65535),
            "ike_nat_port": (1, 65535),
        }
        for name, (lowest, highest) in ranges.items():
            check_range(name, getattr(self, name), lowest, highest)
        if not self.interface_ids:
            raise SettingError("interface_ids", "is empty; use [0] if the gateway has no XFRM interfaces")
        if self.answer_timeout_s <= 0:
            raise broken_rule(self, "answer_timeout_s must be positive")


class XfrmKernel:
    """Implements `gossipsa.backends.kernel.backend.Kernel`; get it from `open_xfrm_kernel`.

    Attributes:
        counters: lost events and other failures, for metrics.
        kept: repairs what other programs delete; None unless `xfrm` is a `PolicyLedger`.
        departure_routes: the guards of clients that have moved away.
        nat_guards: what the guards of sites need besides, where NAT precedes IPsec.
        absence_guards: the guards of clients whose traffic is here without their SAs.
        buffers: installs clients ahead of the IKE daemon.
        follower: reads the SAs that have changed.
    """

    def __init__(
        self,
        settings: XfrmSettings,
        *,
        xfrm: RequestSocket,
        route: RequestSocket,
        associations: SecurityAssociations,
        left: Sequence[PolicyRecord],
        listing: PolicyListing,
        departures: Departures,
        ike: IkeSockets,
        limits: trio.MemoryReceiveChannel[SaExpireEvent],
        ike_messages: trio.MemoryReceiveChannel[IkeDatagram],
        counters: XfrmCounters,
    ) -> None:
        self.counters = counters
        self.marks_with_vti: Collection[Scope] = ()
        """The marks for which other gateways have a VTI, so that this one needs it too."""
        self._associations = associations
        self.follower = SaFollower(associations, buffer_bytes=settings.event_buffer_bytes)
        self._listing = listing
        self._departures = departures
        self._route = route
        self._guard_tables = GuardTables(route)
        self._ike_routes = IkeRoutes(route, table=settings.ike_routing_table)
        self.nat_guards = NatGuards(self._guard_tables)
        self.departure_routes = DepartureRoutes(self._guard_tables, self.nat_guards, route)
        self.absence_guards = AbsenceGuards(xfrm, self._guard_tables, self._ike_routes, left=left)
        self._policies = Policies(
            xfrm, priority=settings.block_priority, interface_ids=settings.interface_ids, left=left
        )
        routes = Routes(
            route,
            protocol=settings.routing_protocol,
            table=settings.routing_table,
            metric=settings.route_metric,
            metric_steps=settings.route_metric_steps,
        )
        self._routes = ClientRoutes(
            associations=associations, route=route, routes=routes, guards=Guards(xfrm, left=left)
        )
        self._ike = ike
        self.buffers = XfrmBuffers(xfrm, associations, self._routes, ike)
        self._limits = limits
        self._ike_messages = ike_messages
        self.kept: KeptObjects | None = None
        if isinstance(xfrm, PolicyLedger):
            self.kept = KeptObjects(
                ledger=xfrm,
                associations=associations,
                follower=self.follower,
                client_routes=self._routes,
                guard_tables=self._guard_tables,
                routing_protocol=settings.routing_protocol,
                routing_port=route.port,
                event_buffer_bytes=settings.event_buffer_bytes,
            )

    def traffic_meter(self, ledger: TrafficLedger) -> TrafficMeter:
        """Start counting the traffic of SAs. The caller runs the meter. Raises KernelError."""
        return TrafficMeter(self._associations, ledger)

    async def sas(self) -> tuple[KernelSa, ...]:
        return await self._associations.dump()

    async def sa_changes(self, known: Mapping[SaId, KernelSa]) -> SaChanges:
        return await self.follower.changes(known)

    async def sas_of(self, ids: Sequence[SaId]) -> tuple[KernelSa, ...]:
        return await self._associations.find(ids)

    async def set_numbers(self, changes: Sequence[SetNumbers]) -> tuple[Answer, ...]:
        return await self._associations.set_numbers(changes)

    async def set_packet_limits(self, changes: Sequence[SetPacketLimit]) -> tuple[Answer, ...]:
        return await self._associations.set_packet_limits(changes)

    async def add_sas(self, sas: Sequence[NewSa]) -> tuple[Answer, ...]:
        return await self._associations.add(sas)

    async def replace_sas(self, sas: Sequence[KeyedSa]) -> tuple[Answer, ...]:
        return await self._associations.replace(sas)

    async def withdraw_sas(self, keys: Sequence[SaKey]) -> tuple[KernelSa | Answer, ...]:
        return await self._associations.withdraw(keys)

    async def find_decoys(self, keys: Sequence[SaKey]) -> tuple[SaId, ...]:
        return await self._associations.find_decoys(keys)

    async def delete_sas(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        return await self._associations.delete(ids)

    async def expire_softly(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        return await self._associations.expire_softly(ids)

    async def expire(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        return await self._associations.expire(ids)

    async def block_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        is_unknown = any(block.scope is None for block in blocks)
        interfaces = await dump_tunnel_interfaces(self._route) if is_unknown else ()
        ids = [interface.interface_id for interface in interfaces if interface.interface_id]
        return await self._policies.block(blocks, interface_ids=ids[:_INTERFACE_IDS_FOUND_MAX])

    async def unblock_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._policies.unblock(blocks)

    async def block_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._policies.block_inbound(blocks)

    async def unblock_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._policies.unblock_inbound(blocks)

    async def blocked_traffic(self) -> BlockedTraffic:
        return await self._policies.blocked_traffic()

    async def scoped_blocks(self) -> list[tuple[Prefix, Prefix | None, Scope]]:
        return await self._policies.scoped_blocks()

    async def inbound_blocks(self) -> list[tuple[Prefix, Prefix | None, Scope]]:
        return await self._policies.inbound_blocks()

    async def scopes_of(self, ids: Sequence[SaId]) -> dict[SaId, Scope]:
        carriers = await self._associations.find_carriers(ids)
        return {each.id: scope_of(each.mark, each.interface_id) for each in carriers}

    async def unusable_interfaces(self, scopes: Collection[Scope]) -> dict[Scope, str]:
        return unusable_scopes(scopes, await dump_tunnel_interfaces(self._route), self.marks_with_vti)

    async def vti_keys(self) -> set[int]:
        return {each.key for each in await dump_tunnel_interfaces(self._route)} - {0}

    async def delete_outbound_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._policies.delete_others(
            destinations, await self._listing.by_remote(), deleted=self._listing.discard
        )

    async def delete_unused_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._policies.delete_others(
            destinations, await self._listing.by_remote(), deleted=self._listing.discard, find_sas=self.sas_of
        )

    async def delete_ike_routes(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        policies = await self._listing.by_remote()
        unused = [
            [network for network in map(covering_network, block.destinations) if not policies.get(network)]
            for block in destinations
        ]
        failures = await self._ike_routes.delete([network for networks in unused for network in networks])
        return tuple(next(filter(None, map(failures.get, networks)), None) for networks in unused)

    async def check_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        return await self._routes.check(routes, interface_ids=self._policies.interface_ids)

    async def add_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        return await self._routes.add(routes)

    async def create_guard_device(self) -> None:
        """Create the guards' device ahead of need, unless it exists."""
        await self._guard_tables.create_device()

    async def guard_networks(
        self, name: str, version: int, *, sources: Sequence[Network], destinations: Sequence[Network]
    ) -> None:
        table = table_for(name, NETWORK_TABLES)
        await self._guard_tables.replace(table, version, sources=sources, destinations=destinations)

    async def guard_pools(self, pools: Sequence[Network]) -> None:
        """Keep forwarded traffic to exactly these networks off the default route. Raises KernelError."""
        for version in (4, 6):
            own = [each for each in pools if each.version == version]
            table = table_for(f"routed pools {version}", NETWORK_TABLES)
            await self._guard_tables.replace_forwarded(table, version, destinations=own)

    async def guard_departing(
        self, routes: Sequence[ClientRoute], *, lasting: bool = False
    ) -> tuple[Answer, ...]:
        return await self.departure_routes.guard(routes, lasting=lasting)

    async def guard_departed(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        unguarded = [route for route in routes if not self.departure_routes.is_guarded(route.destination)]
        failures = {}
        for route, answer in zip(unguarded, await self.guard_departing(unguarded), strict=True):
            if answer is not None:
                failures[route] = answer
        if blocked := [*failures, *await self._ike_routes.leading_outside(routes)]:
            for route, answer in zip(blocked, await self._departures.guard(blocked), strict=True):
                if answer is not None:
                    failures[route] = answer
        return tuple(map(failures.get, routes))

    async def end_departures(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        await self.departure_routes.end(destinations)
        return (None,) * len(destinations)

    async def delete_routes(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        return await self._routes.delete(destinations)

    async def routes(self) -> tuple[Destination, ...]:
        return await self._routes.dump()

    async def route_generations(self) -> dict[Destination, int]:
        return await self._routes.generations()

    def limit_events(self) -> trio.MemoryReceiveChannel[SaExpireEvent]:
        return self._limits

    async def send_ike(self, *, source: Endpoint, destination: Endpoint, data: bytes) -> None:
        await self._ike.send(source=source, destination=destination, data=data)

    def ike_messages(self) -> trio.MemoryReceiveChannel[IkeDatagram]:
        return self._ike_messages


@asynccontextmanager
async def open_xfrm_kernel(
    settings: XfrmSettings, *, creates_device: bool = True
) -> AsyncIterator[XfrmKernel]:
    """Open the sockets to the kernel, and follow its events while the block runs.

    Raises:
        KernelError: no XFRM in this kernel, or a capability is missing (CAP_NET_ADMIN, CAP_NET_RAW).
    """
    counters = XfrmCounters()
    send_limit, limits = trio.open_memory_channel[SaExpireEvent](settings.limit_events_max)
    send_ike, ike_messages = trio.open_memory_channel[IkeDatagram](settings.ike_messages_max)
    with (
        PolicyLedger(timeout_s=settings.answer_timeout_s) as xfrm,
        RequestSocket(NETLINK_ROUTE, timeout_s=settings.answer_timeout_s) as route,
        NewMarks() as new_marks,
    ):
        left = await xfrm.inherit()
        listing = PolicyListing(xfrm, buffer_bytes=settings.event_buffer_bytes)
        departures = Departures(xfrm=xfrm, route=route, left=left)
        associations = SecurityAssociations(
            xfrm, window_packets=settings.replay_window_packets, new_marks=new_marks
        )
        with (
            ExpiryMonitor(
                associations, send_limit, counters, buffer_bytes=settings.event_buffer_bytes
            ) as monitor,
            IkeSockets(send_ike, counters, ike_port=settings.ike_port, nat_port=settings.ike_nat_port) as ike,
        ):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(monitor.run)
                nursery.start_soon(ike.run)
                nursery.start_soon(renew_limits, associations, counters)
                nursery.start_soon(listing.run)
                nursery.start_soon(departures.run)
                kernel = XfrmKernel(
                    settings,
                    xfrm=xfrm,
                    route=route,
                    associations=associations,
                    left=left,
                    listing=listing,
                    departures=departures,
                    ike=ike,
                    limits=limits,
                    ike_messages=ike_messages,
                    counters=counters,
                )
                if creates_device:
                    await kernel.create_guard_device()
                if await kernel.departure_routes.adopt():
                    await kernel.nat_guards.restore()
                nursery.start_soon(kernel.departure_routes.run)
                nursery.start_soon(kernel.nat_guards.run)
                with closing(kernel.follower), closing(kernel.nat_guards):
                    yield kernel
                nursery.cancel_scope.cancel()
