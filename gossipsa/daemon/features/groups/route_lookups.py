"""Asks the kernel where it would forward clients' packets. No host behind a router gets a packet."""

from collections.abc import Collection, Sequence

import trio

from gossipsa.backends.addresses.devices import device_name
from gossipsa.backends.kernel.xfrm.routing.guard_tables import NETWORK_TABLES
from gossipsa.backends.netlink.framing import NETLINK_ROUTE, NetlinkRefusal
from gossipsa.backends.netlink.links import host_only_bridges
from gossipsa.backends.netlink.routes import (
    CONFIGURED_PROTOCOLS,
    MAIN_TABLE,
    PROTOCOL_KERNEL,
    TableRoute,
    decode_route,
    encode_lookup,
    list_routes,
)
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.daemon.addresses.filtered_link import is_answered
from gossipsa.findings import RouteDigest
from gossipsa.identifiers import IpAddress, IpNetwork

ROUTES_MAX, _ROUTERS_MAX = 256, 16
_ANSWER_S = 5.0
_CHARON_TABLE, _LOCAL_TABLE = 220, 255


async def read_routes(clients: Sequence[IpAddress] = ()) -> dict[str, RouteDigest] | None:
    """Look up each network that has a configured or connected route. Raises KernelError.

    Returns None if there are too many. `clients` has virtual IPs, for routing rules that select by source.
    """
    with RequestSocket(NETLINK_ROUTE, timeout_s=_ANSWER_S) as kernel:
        routes: list[TableRoute] = []
        for version in (4, 6):
            for protocol in (PROTOCOL_KERNEL, *CONFIGURED_PROTOCOLS):
                routes += await list_routes(kernel, version, protocol=protocol)
        routes = [
            it
            for it in routes
            if it.table not in (_CHARON_TABLE, _LOCAL_TABLE)
            and it.table < NETWORK_TABLES.start
            and not it.destination.is_link_local
        ]
        main = [each for each in routes if each.table == MAIN_TABLE]
        if len(main) > ROUTES_MAX:
            return None
        routes = routes if len(routes) <= ROUTES_MAX else main
        listed = {
            it.destination: it for it in sorted(routes, key=lambda it: (it.table == MAIN_TABLE, -it.metric))
        }
        outer = {each.version: route.interface for each, route in listed.items() if not each.prefixlen}
        tables = {each.table for each in routes}
        used: dict[IpNetwork, TableRoute | None] = {}
        for network, route in listed.items():
            # The default route stands for the way to the clients, which the host's own packets take.
            sources = [each for each in clients if each.version == network.version and network.prefixlen]
            found = await _look_up(
                kernel, _sample(network, listed), sources[:1], outer.get(network.version, 0)
            )
            if found is None and route.gateway is None:
                used[network] = None
            elif found is not None and found.table != MAIN_TABLE and found.table in tables:
                used[network] = found
            elif route.table == MAIN_TABLE:
                # No rule leads elsewhere, except to a client's route or guard.
                used[network] = route
    silent = await _silent(
        {(each.gateway, each.interface) for each in used.values() if each and each.gateway}
    )
    return {
        str(network): RouteDigest(
            next_hop=str(route.gateway) if route and route.gateway else "",
            works=route is not None and (route.gateway, route.interface) not in silent,
            is_outer=route is not None and route.interface == outer.get(network.version),
            is_connected=route is not None and route.protocol == PROTOCOL_KERNEL,
            device=device_name(route.interface) if route and route.interface and not route.gateway else "",
            is_default=not network.prefixlen,
        )
        for network, route in used.items()
    }


async def read_host_only_networks() -> tuple[str, ...]:
    """`GatewayDigest.host_only`. Raises KernelError."""
    found = []
    with RequestSocket(NETLINK_ROUTE, timeout_s=_ANSWER_S) as kernel:
        bridges = await host_only_bridges(kernel)
        for version in (4, 6) if bridges else ():
            for route in await list_routes(kernel, version, table=MAIN_TABLE, protocol=PROTOCOL_KERNEL):
                if route.interface in bridges and not route.destination.is_link_local:
                    used = await _look_up(kernel, _sample(route.destination, ()), (), 0)
                    found += [str(route.destination)] if used and used.interface in bridges else []
    return tuple(sorted(found)[:ROUTES_MAX])


async def _look_up(
    kernel: RequestSocket, address: IpAddress, sources: Sequence[IpAddress], interface: int
) -> TableRoute | None:
    """Without a real client, reverse-path filtering may refuse its lookup. The host's own then stands in."""
    lookups = [
        encode_lookup(address, tells_route=True, arrival=(each, interface)) for each in sources if interface
    ]
    answers = await kernel.ask([*lookups, encode_lookup(address, tells_route=True)], decode_route)
    return next((each for each in answers if not isinstance(each, NetlinkRefusal)), None)


def _sample(network: IpNetwork, others: Collection[IpNetwork]) -> IpAddress:
    """An address of the network, if possible one that no more specific route covers."""
    parts = [
        each for each in others if each.version == network.version and each.prefixlen > network.prefixlen
    ]
    spread = [network[network.num_addresses * step // 17] for step in range(1, 17)]
    return next((each for each in spread if not any(each in part for part in parts)), spread[0])


async def _silent(routers: set[tuple[IpAddress, int]]) -> set[tuple[IpAddress, int]]:
    silent = set()

    async def ask(router: tuple[IpAddress, int]) -> None:
        if not await is_answered(*router):
            silent.add(router)

    async with trio.open_nursery() as nursery:
        for router in sorted(routers, key=str)[:_ROUTERS_MAX]:
            nursery.start_soon(ask, router)
    return silent
