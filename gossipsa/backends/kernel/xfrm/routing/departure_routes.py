"""Keeps traffic for clients that have moved away off the default route.

Their SAs, policies and routes are gone from this gateway, but the inner network and the gateway's own
programs may still send to them here. At the client's home gateway the guard lasts until the address is served
here again. Elsewhere it expires, because the default route may be that gateway's normal path to the client.
"""

import contextlib
import time
from collections.abc import Collection, Iterable, Sequence
from ipaddress import IPv4Network

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.guards.traffic import far_side
from gossipsa.backends.kernel.backend import Answer, ClientRoute, Destination
from gossipsa.backends.kernel.covering_network import network_of
from gossipsa.backends.kernel.prefix import prefix_of
from gossipsa.backends.kernel.xfrm.routing.guard_tables import (
    DEPARTURE_TABLES,
    RULE_PRIORITY,
    GuardTables,
    forwarded_rule,
    table_for,
)
from gossipsa.backends.kernel.xfrm.routing.nat_guards import NatGuards
from gossipsa.backends.kernel.xfrm.routing.routes import own_sources, source_for
from gossipsa.backends.kernel.xfrm.spd.departures import GUARDED_S
from gossipsa.backends.netlink.routes import TableRoute
from gossipsa.backends.netlink.rules import Rule, any_source
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.traffic_selector import Network

_LASTING_METRIC, _EXPIRING_METRIC = 1, 2
_UNBOUND = IPv4Network("0.0.0.0/32")
"""The source of a route lookup for a socket that has no address yet."""
_LOOK_S, _LOOKED_AT_AT_ONCE = 10.0, 512


async def guard_former_clients(
    tables: GuardTables, *, lasting: Collection[Network], expiring: Collection[Network]
) -> None:
    """Guard networks after a boot. `DepartureRoutes.adopt` takes the guards over.

    Args:
        lasting: all traffic to these is guarded, as to a virtual IP after its client has moved away.
        expiring: only forwarded traffic is guarded. The default route may be the host's own path to these.

    Raises:
        KernelError: a guard was refused.
    """
    for version in (4, 6):
        for_all = _table_for([any_source(version)], is_reached_locally=False)
        for rule, networks, metric in (
            (Rule(RULE_PRIORITY, for_all, any_source(version)), lasting, _LASTING_METRIC),
            (_rule_for_forwarded(version), expiring, _EXPIRING_METRIC),
        ):
            if routes := [
                TableRoute(rule.table, it, metric=metric) for it in networks if it.version == version
            ]:
                await tables.add_routes(routes)
                await tables.set_rules(rule.table, version, [rule])


def _table_for(sources: Sequence[Network], *, is_reached_locally: bool) -> int:
    return table_for(f"{' '.join(map(str, sources))} {is_reached_locally}", DEPARTURE_TABLES)


def _rule_for_forwarded(version: int) -> Rule:
    return forwarded_rule(table_for(f"forwarded {version}", DEPARTURE_TABLES), version)


class DepartureRoutes:
    """Uses one guard table for each distinct set of source networks."""

    def __init__(self, tables: GuardTables, nat_guards: NatGuards, requests: RequestSocket) -> None:
        self._tables = tables
        self._nat_guards = nat_guards
        self._requests = requests
        self._routes: dict[Network, dict[TableRoute, float]] = {}
        """The routes for each destination, and when they were added."""
        self._changing = trio.Lock()

    async def adopt(self) -> bool:
        """Take over the routes of an earlier instance, and tell whether there are any. Raises KernelError."""
        for route in await self._tables.adopt():
            if route.table in DEPARTURE_TABLES:
                self._routes.setdefault(route.destination, {})[route._replace(interface=0)] = time.monotonic()
        return bool(self._routes)

    def is_guarded(self, destination: Destination) -> bool:
        """True if a destination has a guard."""
        return network_of(destination) in self._routes

    def is_guarded_for_good(self, destination: Destination) -> bool:
        return any(it.metric == _LASTING_METRIC for it in self._routes.get(network_of(destination), ()))

    async def guard(self, routes: Sequence[ClientRoute], *, lasting: bool) -> tuple[Answer, ...]:
        """Guard the traffic that these routes carried. Call it before the IKE daemon deletes its own."""
        sites = [route for route in routes if route.sources]
        own = await own_sources(self._requests, sites)
        inner = {network_of(site.destination): source_for(site, own) for site in sites}
        groups: dict[tuple[tuple[Network, ...], bool], list[int]] = {}
        for index, route in enumerate(routes):
            network = network_of(route.destination)
            sources = [each for each in route.sources if each.version == network.version]
            key = tuple(sorted(sources or [any_source(network.version)], key=str)), bool(inner.get(network))
            groups.setdefault(key, []).append(index)
        answers: list[Answer] = [None] * len(routes)
        async with self._changing:
            for (group, is_reached_locally), indexes in groups.items():
                networks = {network_of(routes[index].destination) for index in indexes}
                try:
                    await self._add(
                        {each: inner.get(each) for each in networks},
                        group,
                        is_reached_locally=is_reached_locally,
                        metric=_LASTING_METRIC if lasting else _EXPIRING_METRIC,
                    )
                except KernelError as error:
                    for index in indexes:
                        answers[index] = error
        try:
            await self._nat_guards.update({site.destination.version for site in sites})
        except KernelError as error:
            return tuple(
                it or (error if route.sources else None) for it, route in zip(answers, routes, strict=True)
            )
        return tuple(answers)

    async def _add(
        self,
        destinations: dict[Network, IpAddress | None],
        sources: Sequence[Network],
        *,
        is_reached_locally: bool,
        metric: int,
    ) -> None:
        version = sources[0].version
        table = _table_for(sources, is_reached_locally=is_reached_locally)
        rules = [Rule(RULE_PRIORITY, table, each) for each in sources]
        if is_reached_locally and all(each.prefixlen for each in sources):
            # Local programs get their source address from the route, so none of the other rules matches.
            rules.append(
                Rule(RULE_PRIORITY, table, _UNBOUND if version == 4 else any_source(6), is_local=True)
            )
        added = [
            TableRoute(table, each, metric=metric, source=source) for each, source in destinations.items()
        ]
        forwarded = _rule_for_forwarded(version)
        local = list(map(prefix_of, sources))
        sites = [
            each
            for each in (destinations if all(it.length for it in local) else ())
            if far_side(prefix_of(each), local) == [prefix_of(each)]
        ]
        added += (TableRoute(forwarded.table, each, metric=metric) for each in sites)
        await self._tables.add_routes(added)
        for route in added:
            self._routes.setdefault(route.destination, {})[route] = time.monotonic()
        await self._tables.set_rules(table, version, rules)
        if sites:
            await self._tables.set_rules(forwarded.table, version, [forwarded])

    async def end(self, destinations: Iterable[Destination]) -> None:
        """Delete the guards of destinations that are served here again. Raises KernelError."""
        if self._routes:
            await self._delete(
                [route for each in destinations for route in self._routes.get(network_of(each), ())]
            )

    async def end_expired(self, *, now_s: float) -> None:
        """Delete the expired guards. Raises KernelError."""
        async for destinations in in_turns(tuple(self._routes), _LOOKED_AT_AT_ONCE):
            await self._delete(
                [
                    route
                    for each in destinations
                    for route, since_s in self._routes.get(each, {}).items()
                    if route.metric == _EXPIRING_METRIC and now_s - since_s >= GUARDED_S
                ]
            )

    async def run(self) -> None:
        """Delete expired guards until cancelled."""
        while True:
            await trio.sleep(_LOOK_S)
            with contextlib.suppress(KernelError):  # The next round tries again.
                await self.end_expired(now_s=time.monotonic())

    async def _delete(self, routes: Sequence[TableRoute]) -> None:
        if not routes:
            return
        async with self._changing:
            await self._tables.delete_routes(routes)
            for route in routes:
                self._routes.get(route.destination, {}).pop(route, None)
                if not self._routes.get(route.destination):
                    self._routes.pop(route.destination, None)
            for table, version in {(route.table, route.destination.version) for route in routes}:
                if not any(route.table == table for each in self._routes.values() for route in each):
                    await self._tables.set_rules(table, version, ())
