"""Guard routes and guard policies for the traffic of clients whose SAs are not in this kernel.

Both yield to every IPsec policy. Inner networks are merged into a bounded number of routes, so that the
kernel's work does not grow with the number of clients.
"""

import errno
from collections.abc import Collection, Iterable, Mapping, Set

from gossipsa.backends.batches import pause_if_many
from gossipsa.backends.guards.cover import SHORTEST_LENGTH, cover
from gossipsa.backends.guards.home_networks import NETWORKS_MAX
from gossipsa.backends.guards.quick_cover import quick_cover
from gossipsa.backends.guards.traffic import ANYWHERE, Match, far_side
from gossipsa.backends.kernel.backend import ClientRoute
from gossipsa.backends.kernel.covering_network import network_of
from gossipsa.backends.kernel.prefix import Prefix, prefix_of
from gossipsa.backends.kernel.xfrm.codec.uapi import Selector, pack_prefix
from gossipsa.backends.kernel.xfrm.pacing import paced
from gossipsa.backends.kernel.xfrm.routing.guard_tables import NETWORK_TABLES, GuardTables, table_for
from gossipsa.backends.kernel.xfrm.routing.ike_routes import IkeRoutes
from gossipsa.backends.kernel.xfrm.spd.guards import LAST_PRIORITY
from gossipsa.backends.kernel.xfrm.spd.policies import (
    ABSENCE_USER,
    PolicyRecord,
    encode_block,
    encode_unblock,
    local_network,
    remote_network,
)
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.packets.ip import FAMILIES
from gossipsa.identifiers import IpAddress

_SOURCES_MAX = 64
"""Each is a routing rule, and the kernel tries rules one by one."""
_VERSIONS = {32: 4, 128: 6}
_Group = tuple[int, bool]
"""The traffic of one guard table: its address width, and whether it may come from any source."""
_GROUPS = [(width, is_from_anywhere) for width in _VERSIONS for is_from_anywhere in (True, False)]


class AbsenceGuards:
    """Writes the guards. Calls must not overlap, and raise KernelError.

    Args:
        left: gossipsa's policies that an earlier instance left.

    Attributes:
        inherited: the guard policies among those, which `replace` keeps.
    """

    def __init__(
        self, xfrm: RequestSocket, tables: GuardTables, ike_routes: IkeRoutes, *, left: Iterable[PolicyRecord]
    ) -> None:
        self._xfrm = xfrm
        self._tables = tables
        self._ike_routes = ike_routes
        self.inherited = {_match_of(record) for record in left if record.selector.user == ABSENCE_USER}
        self._policies = set(self.inherited)
        self._used: set[_Group] = set()

    @property
    def has_policies(self) -> bool:
        """False if all guards are routes, which yield to a client's own route."""
        return bool(self._policies)

    def give_up_inherited(self) -> None:
        """Let `replace` delete the policies and routes of an earlier instance."""
        self.inherited.clear()
        self._used.update(_GROUPS)

    async def replace(self, inner: Mapping[Match, IpAddress], outer: Set[Match]) -> None:
        """Guard this traffic and no other. `inner` has the outer address of each client."""
        await pause_if_many(inner)
        groups: dict[_Group, dict[Match, IpAddress]] = {group: {} for group in _GROUPS}
        for match, peer in inner.items():
            source = match.source
            groups[source.width, source.length < SHORTEST_LENGTH[source.width]][match] = peer
        wanted = self.inherited | outer
        for group, traffic in groups.items():
            if traffic or group in self._used:
                wanted |= await self._route(group, traffic)
        await self.add(wanted - self._policies)
        await self._delete(list(self._policies - wanted))

    async def add(self, matches: Collection[Match]) -> None:
        """Add guard policies."""
        messages = [
            encode_block(_selector(match), priority=LAST_PRIORITY, interface_id=0)
            async for match in paced(list(matches))
        ]
        refusals = await self._xfrm.execute(messages) if messages else []
        error = None
        for match, refusal in zip(matches, refusals, strict=True):
            if refusal is None or refusal.errno == errno.EEXIST:
                self._policies.add(match)
            else:
                self._policies.discard(match)
                error = error or refusal.to_error(f"cannot block unencrypted traffic to {match.destination}")
        if error is not None:
            raise error

    async def _delete(self, matches: list[Match]) -> None:
        """Delete guard policies. The next `replace` retries a failure."""
        messages = [encode_unblock(_selector(match), interface_id=0) async for match in paced(matches)]
        for match, refusal in zip(
            matches, await self._xfrm.execute(messages) if messages else (), strict=True
        ):
            if refusal is None or refusal.errno in (errno.ENOENT, errno.ESRCH):
                self._policies.discard(match)

    async def _route(self, group: _Group, traffic: Mapping[Match, IpAddress]) -> set[Match]:
        """Write one guard table. Returns the traffic that a configured route leads past it to the outside."""
        width, is_from_anywhere = group
        if is_from_anywhere and traffic:
            sources = frozenset([ANYWHERE[width]])
        else:
            sources = cover((match.source for match in traffic), at_most=_SOURCES_MAX)
        await pause_if_many(traffic)
        peers = {_first(match.destination): peer for match, peer in traffic.items()}
        await pause_if_many(traffic)
        routes = [
            ClientRoute(each.to_network(), peers.get(_first(each)) or next(iter(peers.values())))
            for each in quick_cover(
                (match.destination for match in traffic), width=width, at_most=NETWORKS_MAX
            )
        ]
        self._used.add(group)
        await self._tables.replace(
            table_for("absent hosts" if is_from_anywhere else "absent sites", NETWORK_TABLES),
            _VERSIONS[width],
            sources=[each.to_network() for each in sources],
            destinations=[network_of(route.destination) for route in routes],
        )
        if not is_from_anywhere:
            await self._route_forwarded(width, traffic)
        if not traffic:
            self._used.discard(group)
        return {
            Match(source, prefix_of(network_of(route.destination)))
            for route in await self._ike_routes.leading_outside(routes)
            for source in sources
        }

    async def _route_forwarded(self, width: int, sites: Collection[Match]) -> None:
        local: dict[Prefix, list[Prefix]] = {}
        for match in sites:
            local.setdefault(match.destination, []).append(match.source)
        networks = [part for site in local.items() for part in far_side(*site)]
        await self._tables.replace_forwarded(
            table_for("forwarded to absent sites", NETWORK_TABLES),
            _VERSIONS[width],
            destinations=[it.to_network() for it in quick_cover(networks, width=width, at_most=NETWORKS_MAX)],
        )


def _first(network: Prefix) -> int:
    return network.leading << network.width - network.length


def _selector(match: Match) -> Selector:
    return Selector(
        destination=pack_prefix(match.destination),
        source=pack_prefix(match.source),
        destination_port=match.destination_port.to_bytes(2, "big"),
        destination_port_mask=b"\xff\xff" if match.destination_port else b"\0\0",
        source_port=match.source_port.to_bytes(2, "big"),
        source_port_mask=b"\xff\xff" if match.source_port else b"\0\0",
        family=FAMILIES[_VERSIONS[match.source.width]],
        destination_prefix_bits=match.destination.length,
        source_prefix_bits=match.source.length,
        protocol=match.protocol,
        user=ABSENCE_USER,
    )


def _match_of(record: PolicyRecord) -> Match:
    return Match(
        prefix_of(local_network(record)),
        prefix_of(remote_network(record)),
        record.selector.protocol,
        int.from_bytes(record.selector.source_port, "big"),
        int.from_bytes(record.selector.destination_port, "big"),
    )
