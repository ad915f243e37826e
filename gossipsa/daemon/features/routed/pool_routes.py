"""Keeps a route for each pool on the gateway that holds the pool's service address.

A route has the protocol, the device and the metric of its address, so the routing daemon announces both
alike, and both stay while gossipsa is stopped. The device discards what no IPsec policy encrypts.

The route gets no better metric while its address is unproven: see `core.addresses.route_ranks`.
"""

import errno
from collections.abc import Collection, Sequence
from ipaddress import ip_network

from gossipsa.backends.addresses.host import METRIC_FIRST, HostAddresses, PlacedAddress, is_floating
from gossipsa.backends.netlink.routes import TableRoute, encode_route, list_routes
from gossipsa.backends.strongswan.files.configured_pools import Pools
from gossipsa.identifiers import IpAddress


def wanted_routes(
    pools: Pools,
    held: Sequence[PlacedAddress],
    template: TableRoute,
    *,
    proven: Collection[IpAddress],
    present: Collection[TableRoute] = (),
) -> set[TableRoute]:
    """Return a route for each pool of a held address. The address that has moved most often counts.

    An unproven address keeps the metric of the pool's present route, which may be from before a restart.
    Without such a route it gets the worst metric.
    """
    routes = set()
    metrics = {each.destination: each.metric for each in present}
    for network, addresses in pools.items():
        if own := [each for each in held if addresses is None or each.address in addresses]:
            kept = metrics.get(network, METRIC_FIRST)
            metric, interface = min(
                (each.metric if each.address in proven else max(each.metric, kept), each.interface)
                for each in own
            )
            routes.add(template._replace(destination=network, interface=interface, metric=metric))
    return routes


async def route_pools(
    host: HostAddresses,
    pools: Pools,
    held: Sequence[PlacedAddress],
    *,
    proven: Collection[IpAddress],
    table: int,
    protocol: int,
    device: int,
) -> None:
    """Make the kernel's pool routes match the held addresses. New ones come first. Raises KernelError."""
    template = TableRoute(table, ip_network("0.0.0.0/0"), device, protocol=protocol)
    of_addresses = {ip_network(each.address) for each in await host.listed()}
    present = {
        template._replace(destination=each.destination, metric=each.metric)
        for version in (4, 6)
        for each in await list_routes(
            host.requests, version, table=table, protocol=protocol, interface=device
        )
        if is_floating(each.metric) and each.destination not in of_addresses
    }
    wanted = wanted_routes(pools, held, template, proven=proven, present=present)
    for route in wanted - present:
        await host.execute(encode_route(route, present=True), f"cannot add a route to {route.destination}")
    for route in present - wanted:
        what = f"cannot delete the route to {route.destination}"
        await host.execute(encode_route(route, present=False), what, done=errno.ESRCH)
