"""The `doctor` check that the gateways of one LAN have the same routes to clients and to their networks.

A drill covers only the way to its targets, and `gossipsa setup` often finds none but the router itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from ipaddress import collapse_addresses, ip_network, summarize_address_range
from itertools import permutations
from typing import Any

import trio

from gossipsa.backends._netlink.framing import NETLINK_ROUTE, NetlinkRefusal
from gossipsa.backends._netlink.routes import (
    CONFIGURED_PROTOCOLS,
    MAIN_TABLE,
    PROTOCOL_KERNEL,
    TableRoute,
    decode_next_hop,
    encode_lookup,
    list_routes,
)
from gossipsa.backends._netlink.sockets import RequestSocket
from gossipsa.daemon._addresses.filtered_link import is_answered
from gossipsa.daemon.doctor.comparison import pool_bounds
from gossipsa.examination import Check, Finding, GatewayDigest, RouteDigest, problem
from gossipsa.identifiers import IpAddress, IpNetwork

_ROUTES_MAX, _ROUTERS_MAX = 256, 16
_ANSWER_S = 5.0


async def read_routes() -> dict[str, RouteDigest] | None:
    """The main table's configured and connected routes; None if there are too many. Raises KernelError."""
    with RequestSocket(NETLINK_ROUTE, timeout_s=_ANSWER_S) as kernel:
        routes: list[TableRoute] = []
        for version in (4, 6):
            for protocol in (PROTOCOL_KERNEL, *CONFIGURED_PROTOCOLS):
                routes += await list_routes(kernel, version, table=MAIN_TABLE, protocol=protocol)
        if len(routes) > _ROUTES_MAX:
            return None
        best = {each.destination: each for each in sorted(routes, key=lambda each: -each.metric)}
        # A route without a next hop of its own is connected, has several, or rejects packets.
        bare = [each.destination for each in best.values() if each.gateway is None]
        lookups = await kernel.ask([encode_lookup(each[0]) for each in bare], decode_next_hop)
    rejecting = {each for each, found in zip(bare, lookups, strict=True) if isinstance(found, NetlinkRefusal)}
    silent = await _silent({(each.gateway, each.interface) for each in best.values() if each.gateway})
    outer = {(each.version, route.interface) for each, route in best.items() if not each.prefixlen}
    return {
        str(network): RouteDigest(
            next_hop=str(route.gateway or ""),
            works=not (network in rejecting or (route.gateway, route.interface) in silent),
            is_outer=(network.version, route.interface) in outer,
            is_default=not network.prefixlen,
        )
        for network, route in best.items()
        if not network.is_link_local
    }


async def _silent(routers: set[tuple[IpAddress, int]]) -> set[tuple[IpAddress, int]]:
    silent = set()

    async def ask(router: tuple[IpAddress, int]) -> None:
        if not await is_answered(*router):
            silent.add(router)

    async with trio.open_nursery() as nursery:
        for router in sorted(routers, key=str)[:_ROUTERS_MAX]:
            nursery.start_soon(ask, router)
    return silent


def compare_routes(digests: Mapping[str, GatewayDigest], *, own: str) -> Iterator[Finding]:
    """Report each gateway that cannot reach a network of the clients, which another of its LAN can. No IO."""
    tables = {name: _table(each.routes) for name, each in digests.items() if each.routes is not None}
    reported = set()
    for name, other in permutations(sorted(tables), 2):
        if not _share_address(digests[name], digests[other]):
            continue
        for network in _lost_uplinks(tables[name], tables[other], digests[other]):
            if (name, network) not in reported and not digests[name].ignores(f"route {network}"):
                reported.add((name, network))
                route = f"route to {network}" if network.prefixlen else f"IPv{network.version} default route"
                yield problem(
                    Check.ADDRESSES,
                    f"has no {route} that works, unlike {other}, so it cannot answer clients",
                    f'correct its route. If this is intended, add "route {network}" to `[drift] ignore`',
                    gateway="" if name == own else name,
                )
        for network in sorted(_client_networks({*tables[name], *tables[other]}, digests[other]), key=str):
            ours, theirs = _match(tables[name], network), _match(tables[other], network)
            is_ignored = any(digests[each].ignores(f"route {network}") for each in (name, other))
            if is_ignored or (name, network) in reported or theirs is None:
                continue
            if (defect := _defect(ours, theirs)) and not _is_split(tables[name], network):
                reported.add((name, network))
                yield problem(
                    Check.ADDRESSES,
                    f"{defect.replace('{}', str(network), 1)}, so clients do not reach that network "
                    f"through it. {other} routes it via {theirs.next_hop}",
                    f'correct its route. If this is intended, add "route {network}" to `[drift] ignore`',
                    gateway="" if name == own else name,
                )


def _lost_uplinks(
    ours: Mapping[IpNetwork, RouteDigest], theirs: Mapping[IpNetwork, RouteDigest], digest: GatewayDigest
) -> Iterator[IpNetwork]:
    """Their routes by which clients may be reached, and for which we have none that works."""
    texts = (
        *digest.service_addresses,
        *(digest.takes or ()),
        *(it for each in digest.linked.values() for it in each),
    )
    versions = {6 if ":" in each else 4 for each in texts}
    has_default = {each.version for each in theirs if not each.prefixlen}
    for network, route in theirs.items():
        is_uplink = route.is_default or network.version not in has_default
        if is_uplink and network.version in versions and route.works and route.next_hop:
            own = _match(ours, network)
            if not (own and own.works) and not _is_split(ours, network):
                yield network


def _defect(ours: RouteDigest | None, theirs: RouteDigest) -> str:
    """What is wrong with our route, compared with a working one through an inner router."""
    if not (theirs.works and theirs.next_hop) or theirs.is_default:
        return ""
    if ours is None or (ours.is_outer and not theirs.is_outer):
        return "has no route to {} through an inner link"
    if ours.works:
        return ""
    if not ours.next_hop:
        return "rejects packets to {}"
    return f"routes {{}} via {ours.next_hop}, which does not answer"


def _table(routes: Mapping[str, RouteDigest]) -> dict[IpNetwork, RouteDigest]:
    table = {}
    for text, route in list(routes.items())[:_ROUTES_MAX]:
        with suppress(ValueError):
            table[ip_network(text)] = route
    return table


def _match(table: Mapping[IpNetwork, RouteDigest], network: IpNetwork) -> RouteDigest | None:
    covering = (network.supernet(new_prefix=length) for length in range(network.prefixlen, -1, -1))
    return next((table[each] for each in covering if each in table), None)


def _client_networks(routed: Iterable[IpNetwork], digest: GatewayDigest) -> set[IpNetwork]:
    """The parts of the routed networks that clients may send to."""
    bounds = filter(None, map(pool_bounds, digest.local_selectors[:_ROUTES_MAX]))
    selectors = [network for first, last in bounds for network in summarize_address_range(first, last)]
    return {
        max(network, selector, key=lambda each: each.prefixlen)
        for network in routed
        for selector in selectors
        if network.version == selector.version and network.overlaps(selector)
    }


def _is_split(table: Iterable[IpNetwork], network: IpNetwork) -> bool:
    """True if more specific routes cover all of a network. They are compared one by one."""
    parts: list[Any] = [
        each for each in table if each.version == network.version and each.prefixlen > network.prefixlen
    ]
    return network in collapse_addresses(filter(network.overlaps, parts))


def _share_address(one: GatewayDigest, other: GatewayDigest) -> bool:
    def addresses(digest: GatewayDigest) -> set[str]:
        return {*digest.service_addresses, *digest.linked, *(digest.takes or ())}

    return not addresses(one).isdisjoint(addresses(other))
