"""Derives the guards against NAT from the guard routes of departed sites, which outlast a restart.

Those of a returned site yield to IPsec. They end in the next round, so that no takeover waits for nftables.
"""

from collections.abc import Iterable
from contextlib import suppress
from itertools import chain

import trio

from gossipsa.backends.guards.traffic import far_side
from gossipsa.backends.kernel.prefix import Prefix, prefix_of
from gossipsa.backends.kernel.xfrm.routing.guard_tables import (
    DEPARTURE_TABLES,
    NETWORK_TABLES,
    GuardTables,
    table_for,
)
from gossipsa.backends.kernel.xfrm.routing.nat_filter import NatFilter
from gossipsa.errors import KernelError

_REWRITE_S = 10.0
"""A reload of the firewall deletes the nftables tables, or restores older ones."""


class NatGuards:
    """Keeps a `NatFilter` for each IP version, and the routes around local selectors.

    Attributes:
        versions_with_sites: the IP versions of all known sites, wherever they are served.
    """

    def __init__(self, tables: GuardTables) -> None:
        self.versions_with_sites: set[int] = set()
        self._tables = tables
        self._filters = {version: NatFilter(version) for version in (4, 6)}
        self._writing = trio.Lock()

    def close(self) -> None:
        for each in self._filters.values():
            each.close()

    async def run(self) -> None:
        while True:
            await trio.sleep(_REWRITE_S)
            await self.restore()

    async def restore(self) -> None:
        with suppress(KernelError):  # The next round tries again.
            await self.update()

    async def update(self, versions: Iterable[int] = (4, 6)) -> None:
        """Write the guards of these IP versions. Raises KernelError."""
        async with self._writing:
            for version in versions:
                await self._update(version)

    async def _update(self, version: int) -> None:
        local: dict[int, list[Prefix]] = {}
        for rule in self._tables.kept_rules(version):
            if rule.table in DEPARTURE_TABLES and rule.source.prefixlen and not rule.is_local:
                local.setdefault(rule.table, []).append(prefix_of(rule.source))
        sites = [
            (prefix_of(route.destination), local[route.table])
            for route in (self._tables.kept_routes() if local else ())
            if route.table in local and route.destination.version == version
        ]
        parts = [(part, part == site) for site, own in sites for part in far_side(site, own)]
        # `DepartureRoutes` has guarded the whole networks.
        await self._tables.replace_forwarded(
            table_for("around local selectors", NETWORK_TABLES),
            version,
            destinations=[part.to_network() for part, is_whole in parts if not is_whole],
        )
        await trio.to_thread.run_sync(
            lambda: self._filters[version].write(
                [*chain(*local.values())],
                [part for part, _ in parts],
                has_sites=version in self.versions_with_sites,
            )
        )
