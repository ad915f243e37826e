"""The `doctor` check that the gateways of one LAN have the same routes to clients and to their networks.

A drill covers only the way to its targets, and `gossipsa setup` often finds none but the router itself.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from ipaddress import collapse_addresses, ip_network, summarize_address_range
from itertools import permutations
from typing import Any

from gossipsa.daemon.doctor.comparison import pool_bounds
from gossipsa.daemon.features.groups.route_lookups import ROUTES_MAX
from gossipsa.daemon.finding_codes import Code, acknowledgement
from gossipsa.findings import Check, Finding, GatewayDigest, RouteDigest, problem, warning
from gossipsa.identifiers import IpNetwork


def compare_routes(digests: Mapping[str, GatewayDigest], *, own: str) -> Iterator[Finding]:
    """Report each gateway that cannot reach a network of the clients, which another of its LAN can. No IO."""
    tables = {name: _table(each.routes) for name, each in digests.items() if each.routes is not None}
    reported = set()
    for name, network in dict.fromkeys(_shadowed(digests, tables)):
        reported.add((name, network))
        yield problem(
            Check.ADDRESSES,
            f"routes {network} into a local bridge, so clients do not reach that network through it",
            f"give its containers or virtual machines another network. {acknowledgement(f'route {network}')}",
            gateway="" if name == own else name,
        )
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
                    f"correct its route. {acknowledgement(f'route {network}')}",
                    gateway="" if name == own else name,
                )
        for network in sorted(_client_networks({*tables[name], *tables[other]}, digests[other]), key=str):
            ours, theirs = _match(tables[name], network), _match(tables[other], network)
            is_ignored = any(digests[each].ignores(f"route {network}") for each in (name, other))
            if is_ignored or (name, network) in reported or theirs is None:
                continue
            if (defect := _defect(ours, theirs)) and not _is_split(tables[name], network):
                reported.add((name, network))
                is_certain = _is_certain(ours, network, digests[other])
                yield (problem if is_certain else warning)(
                    Check.ADDRESSES,
                    f"{defect.replace('{}', str(network), 1)}, so clients {'do' if is_certain else 'may'} "
                    "not reach that network "
                    f"through it. {other} routes it via {theirs.next_hop}",
                    "correct its route, or test it with `gossipsa verify HOST`. "
                    f"{acknowledgement(f'route {network}')}",
                    gateway="" if name == own else name,
                    code="" if is_certain else Code.UNCERTAIN,
                )


def _shadowed(
    digests: Mapping[str, GatewayDigest], tables: Mapping[str, Mapping[IpNetwork, RouteDigest]]
) -> Iterator[tuple[str, IpNetwork]]:
    """The gateways with a local bridge in a network that clients reach through another gateway."""
    for (name, ours), (other, theirs) in permutations(sorted(digests.items()), 2):
        if theirs.host_only is None:
            continue
        for network in _table(dict.fromkeys(ours.host_only or (), RouteDigest())):
            if str(network) in theirs.host_only or any(
                it.ignores(f"route {network}") for it in (ours, theirs)
            ):
                continue
            if other not in tables:
                is_used = _is_named(network, theirs)
            else:
                route = _match(tables[other], network)
                is_used = bool(route and route.next_hop) and _is_named(network, theirs)
                is_used |= bool(
                    route and route.next_hop and not route.is_default and _client_networks([network], theirs)
                )
            if is_used and _client_networks([network], ours):
                yield name, network


def _is_named(network: IpNetwork, digest: GatewayDigest) -> bool:
    """True if a selector is meant for the network. A full tunnel also covers those that no client uses."""
    return any(
        it.prefixlen and it.version == network.version and it.overlaps(network) for it in _selectors(digest)
    )


def _is_certain(ours: RouteDigest | None, network: IpNetwork, digest: GatewayDigest) -> bool:
    if ours and ours.next_hop and not ours.works:
        return True
    # A gateway may have a link of its own to that network.
    is_connected = ours is not None and ours.works and ours.is_connected
    return not is_connected and _is_named(network, digest)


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
        return f"routes {{}} directly to {ours.device}" if ours.device else ""
    if not ours.next_hop:
        return "rejects packets to {}"
    return f"routes {{}} via {ours.next_hop}, which does not answer"


def _table(routes: Mapping[str, RouteDigest]) -> dict[IpNetwork, RouteDigest]:
    table = {}
    for text, route in list(routes.items())[:ROUTES_MAX]:
        with suppress(ValueError):
            table[ip_network(text)] = route
    return table


def _match(table: Mapping[IpNetwork, RouteDigest], network: IpNetwork) -> RouteDigest | None:
    covering = (network.supernet(new_prefix=length) for length in range(network.prefixlen, -1, -1))
    return next((table[each] for each in covering if each in table), None)


def _client_networks(routed: Iterable[IpNetwork], digest: GatewayDigest) -> set[IpNetwork]:
    """The parts of the routed networks that clients may send to."""
    selectors = _selectors(digest)
    return {
        max(network, selector, key=lambda each: each.prefixlen)
        for network in routed
        for selector in selectors
        if network.version == selector.version and network.overlaps(selector)
    }


def _selectors(digest: GatewayDigest) -> list[IpNetwork]:
    bounds = filter(None, map(pool_bounds, digest.local_selectors[:ROUTES_MAX]))
    return [network for first, last in bounds for network in summarize_address_range(first, last)]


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
