"""Routing rules and tables that keep chosen traffic off the default route.

    32765: from all lookup main suppress_prefixlength 1     every specific route still applies
    32765: from 10.99.1.0/24 lookup 1728123456              10.99.1.0/24 dev gossipsa-guard
    32766: from all lookup main                             only now the default route

The device discards what it receives. IPsec policies are looked up after the route, so a packet that a policy
covers is encrypted and sent as before. Unlike an XFRM block policy, this follows route changes inside the
kernel: without delay, on any interface, and while gossipsa is stopped.
"""

import errno
import socket
import zlib
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress

import trio

from gossipsa.backends.kernel.repair import Repaired
from gossipsa.backends.kernel.xfrm.pacing import paced
from gossipsa.backends.netlink.links import encode_device
from gossipsa.backends.netlink.routes import MAIN_TABLE, TableRoute, encode_route, list_routes
from gossipsa.backends.netlink.rules import Rule, any_source, encode_rule, list_rules
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.errors import KernelError
from gossipsa.ipsec.traffic_selector import Network

DEVICE = "gossipsa-guard"
RULE_PRIORITY = 32_765
"""Directly before the main table's rule, and after existing rules of the same priority."""
DEFAULT_LENGTH = {4: 1, 6: 3}
"""By IP version. Routes up to this length count as default routes, such as 128.0.0.0/1 and 2000::/3."""
NETWORK_TABLES = range(0x6700_0000, 0x6800_0000)
DEPARTURE_TABLES = range(0x6800_0000, 0x6900_0000)

_DEVICE_KINDS = ("dummy", "bridge")
"""A bridge without ports serves on kernels that lack the dummy driver."""
_MTU = 65_535
"""The kernel limits encrypted packets to the MTU of the inner route as well."""
_ABSENT = (errno.ENOENT, errno.ESRCH)
_DEFAULT_METRIC = {4: 0, 6: 1024}

type _RouteKey = tuple[int, Network, int]


def table_for(name: str, tables: range) -> int:
    """Return a table number that every instance derives from the same name."""
    return tables[zlib.crc32(name.encode()) % len(tables)]


def forwarded_rule(table: int, version: int) -> Rule:
    """Return the rule that leads all packets to a table, except the host's own."""
    return Rule(RULE_PRIORITY, table, any_source(version), is_local=True, is_inverted=True)


def has_device() -> bool:
    """True if the guards' device exists."""
    return _device_index() is not None


class GuardTables:
    """Manages the device, the rules and the routes. All methods raise KernelError.

    Args:
        requests: an rtnetlink request socket.
    """

    def __init__(self, requests: RequestSocket) -> None:
        self._requests = requests
        self._routes: dict[_RouteKey, TableRoute] = {}
        self._rules: dict[int, dict[Rule, None]] = {4: {}, 6: {}}
        """With `_routes`, what the kernel should have. By IP version, without the rule that comes first."""
        self._changing = trio.Lock()

    async def adopt(self) -> list[TableRoute]:
        """Keep the rules and routes of an earlier instance from now on. Returns the routes."""
        for version in self._rules:
            rules, routes = await list_rules(self._requests, version), await self.routes(version)
            self._rules[version] = dict.fromkeys(filter(_is_ours, rules))
            self._routes.update({_key(route): route for route in routes if _is_ours(route)})
        return list(self._routes.values())

    def kept_rules(self, version: int) -> Iterable[Rule]:
        return self._rules[version]

    def kept_routes(self) -> Iterable[TableRoute]:
        return self._routes.values()

    async def repair(self) -> Repaired:
        """Add the rules and routes that the kernel has lost, and the device if they need it."""
        restored, absent = 0, self._routes.copy()
        for version in self._rules:
            if self._rules[version]:
                async with self._changing:
                    restored += await self._write_rules(version, self._rules[version])
            async for route in paced(await self.routes(version) if absent else ()):
                absent.pop(_key(route), None)
        async with self._changing:
            missing = [route for key, route in absent.items() if self._routes.get(key) is route]
            # The kernel refuses a source address that the host has lost. The guard must return regardless.
            await self._write_routes([route._replace(source=None) for route in missing])
            with suppress(KernelError):
                await self._write_routes([route for route in missing if route.source is not None])
        return Repaired(restored + len(missing))

    async def replace(
        self, table: int, version: int, *, sources: Collection[Network], destinations: Collection[Network]
    ) -> None:
        """Guard exactly this traffic of one address family. New entries are added before old ones go."""
        await self._replace(
            table, version, [Rule(RULE_PRIORITY, table, each) for each in sources], destinations
        )

    async def replace_forwarded(self, table: int, version: int, *, destinations: Collection[Network]) -> None:
        """Like `replace`, for all sources but this host."""
        await self._replace(
            table, version, [forwarded_rule(table, version)] if destinations else [], destinations
        )

    async def _replace(
        self, table: int, version: int, rules: Collection[Rule], destinations: Collection[Network]
    ) -> None:
        present = await self.routes(version, table=table)
        wanted = set(destinations)
        missing = wanted.difference(route.destination for route in present)
        await self.add_routes([TableRoute(table, each) for each in missing])
        await self.set_rules(table, version, rules)
        known = [each for each in self._routes.values() if each.table == table]
        old = {_key(each): each for each in (*known, *present) if each.destination.version == version}
        await self.delete_routes([route for route in old.values() if route.destination not in wanted])

    async def routes(self, version: int, *, table: int = 0) -> list[TableRoute]:
        """Return the routes into the device; of all tables unless one is given."""
        if (interface := _device_index()) is None:
            return []
        return await list_routes(self._requests, version, table=table, interface=interface)

    async def add_routes(self, routes: Sequence[TableRoute]) -> None:
        """Add routes into the device, which is created if necessary."""
        async with self._changing:
            await self._write_routes(routes)
            self._routes.update({_key(route): route for route in routes})

    async def delete_routes(self, routes: Sequence[TableRoute]) -> None:
        """Delete routes. A route that is already gone counts as deleted."""
        messages = [encode_route(route, present=False) for route in routes]
        async with self._changing:
            for route in routes:
                self._routes.pop(_key(route), None)
            await self._execute(messages, f"cannot delete a route to the device {DEVICE}", done=_ABSENT)

    async def set_rules(self, table: int, version: int, rules: Collection[Rule]) -> None:
        """Make these the only rules of an address family that lead to a table."""
        async with self._changing:
            await self._write_rules(version, rules, replaced_table=table)
            others = [rule for rule in self._rules[version] if rule.table != table]
            self._rules[version] = dict.fromkeys((*others, *rules))

    async def _write_routes(self, routes: Sequence[TableRoute]) -> None:
        if routes:
            interface = await self.prepare_device()
            messages = [
                encode_route(route._replace(interface=interface), present=True)
                async for route in paced(routes)
            ]
            await self._execute(messages, f"cannot add a route to the device {DEVICE}")

    async def _write_rules(self, version: int, rules: Collection[Rule], *, replaced_table: int = 0) -> int:
        """Add rules, and delete all others that lead to `replaced_table`. Returns how many were added."""
        listed = await list_rules(self._requests, version)
        first = Rule(RULE_PRIORITY, MAIN_TABLE, any_source(version), DEFAULT_LENGTH[version])
        ours = list(filter(_is_ours, listed))
        obsolete = [rule for rule in ours if rule.table == replaced_table and rule not in rules]
        kept = [rule for rule in ours if rule not in obsolete]
        present = set(ours)
        added = [rule for rule in rules if rule not in present]
        if first not in listed and (kept or added):
            # Rules of one priority apply in the order of their creation, and this one must come first.
            # A deletion removes the older of two equal rules.
            added, obsolete = [first, *kept, *added], ours
        elif first in listed and not kept and not added:
            obsolete.append(first)
        await self._execute(await _encode_rules(added, present=True), "cannot add a routing rule")
        await self._execute(
            await _encode_rules(obsolete, present=False), "cannot delete a routing rule", done=_ABSENT
        )
        return len(added)

    async def create_device(self) -> None:
        """Create the device ahead of need. A failure is reported when a guard is added.

        charon sends every client a MOBIKE address list update when an interface comes up. That must not
        happen in the middle of a takeover.
        """
        with suppress(KernelError):
            await self.prepare_device()

    async def prepare_device(self) -> int:
        """Return the index of the device, which is created and raised if necessary."""
        for kind in _DEVICE_KINDS:
            request = encode_device(DEVICE, kind, mtu=_MTU, is_new=_device_index() is None)
            (refusal,) = await self._requests.execute([request])
            if (refusal is None or refusal.errno == errno.EEXIST) and (index := _device_index()) is not None:
                return index
        reason = f"cannot create the device {DEVICE} (load the kernel module dummy)"
        raise KernelError(reason, errno=errno.ENODEV) if refusal is None else refusal.to_error(reason)

    async def _execute(self, messages: Sequence[bytearray], what: str, *, done: Collection[int] = ()) -> None:
        for refusal in await self._requests.execute(messages) if messages else ():
            if refusal is not None and refusal.errno not in done:
                raise refusal.to_error(what)


def _is_ours(entry: Rule | TableRoute) -> bool:
    return entry.table in NETWORK_TABLES or entry.table in DEPARTURE_TABLES


def _key(route: TableRoute) -> _RouteKey:
    return route.table, route.destination, route.metric or _DEFAULT_METRIC[route.destination.version]


async def _encode_rules(rules: Iterable[Rule], *, present: bool) -> list[bytearray]:
    return [encode_rule(rule, present=present) async for rule in paced(rules)]


def _device_index() -> int | None:
    try:
        return socket.if_nametoindex(DEVICE)
    except OSError:
        return None
