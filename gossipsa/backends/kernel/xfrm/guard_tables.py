"""Routing rules and tables that keep chosen traffic off the default route.

    32765: from all lookup main suppress_prefixlength 1     every specific route still applies
    32765: from 10.99.1.0/24 lookup 1728123456              10.99.1.0/24 dev gossipsa-guard
    32766: from all lookup main                             only now the default route

The device discards what it receives. IPsec policies are looked up after the route, so a packet that a policy
covers is encrypted and sent as before. Unlike an XFRM block policy, this follows route changes inside the
kernel: without delay, on any interface, and while gossipsa is stopped.
"""

from __future__ import annotations

import errno
import socket
import zlib
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress

import trio

from gossipsa.backends.kernel.xfrm.request_socket import RequestSocket
from gossipsa.backends.kernel.xfrm.routing_messages import (
    MAIN_TABLE,
    Rule,
    TableRoute,
    any_source,
    decode_route,
    decode_rule,
    encode_device,
    encode_route,
    encode_route_dump,
    encode_rule,
    encode_rule_dump,
)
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
_NO_SUCH_FAMILY = (errno.EOPNOTSUPP, errno.EAFNOSUPPORT)
_ABSENT = (errno.ENOENT, errno.ESRCH)


def table_for(name: str, tables: range) -> int:
    """Return a table number that every instance derives from the same name."""
    return tables[zlib.crc32(name.encode()) % len(tables)]


class GuardTables:
    """Manages the device, the rules and the routes. All methods raise KernelError.

    Args:
        requests: an rtnetlink request socket.
    """

    def __init__(self, requests: RequestSocket) -> None:
        self._requests = requests
        self._changing_rules = trio.Lock()

    async def replace(
        self, table: int, version: int, *, sources: Collection[Network], destinations: Collection[Network]
    ) -> None:
        """Guard exactly this traffic of one address family. New entries are added before old ones go."""
        present = await self.routes(version, table=table)
        wanted = set(destinations)
        missing = wanted.difference(route.destination for route in present)
        await self.add_routes([TableRoute(table, each) for each in missing])
        await self.set_rules(table, version, [Rule(RULE_PRIORITY, table, each) for each in sources])
        await self.delete_routes([route for route in present if route.destination not in wanted])

    async def routes(self, version: int, *, table: int = 0) -> list[TableRoute]:
        """Return the routes into the device; of all tables unless one is given."""
        if (interface := _device_index()) is None:
            return []
        request = encode_route_dump(version, interface=interface, table=table)
        try:
            return await self._requests.dump(request, decode_route, what="cannot list routes")
        except KernelError as error:
            if error.errno in (*_ABSENT, *_NO_SUCH_FAMILY):
                return []
            raise

    async def add_routes(self, routes: Sequence[TableRoute]) -> None:
        """Add routes into the device, which is created if necessary."""
        if routes:
            interface = await self._prepare_device()
            messages = [encode_route(route._replace(interface=interface), present=True) for route in routes]
            await self._execute(messages, f"cannot add a route to the device {DEVICE}")

    async def delete_routes(self, routes: Sequence[TableRoute]) -> None:
        """Delete routes. A route that is already gone counts as deleted."""
        messages = [encode_route(route, present=False) for route in routes]
        await self._execute(messages, f"cannot delete a route to the device {DEVICE}", done=_ABSENT)

    async def set_rules(self, table: int, version: int, rules: Collection[Rule]) -> None:
        """Make these the only rules of an address family that lead to a table."""
        async with self._changing_rules:
            try:
                listed = await self._requests.dump(
                    encode_rule_dump(version), decode_rule, what="cannot list routing rules"
                )
            except KernelError as error:
                if error.errno in _NO_SUCH_FAMILY and not rules:
                    return
                raise
            first = Rule(RULE_PRIORITY, MAIN_TABLE, any_source(version), DEFAULT_LENGTH[version])
            ours = [rule for rule in listed if rule.table in NETWORK_TABLES or rule.table in DEPARTURE_TABLES]
            obsolete = [rule for rule in ours if rule.table == table and rule not in rules]
            kept = [rule for rule in ours if rule not in obsolete]
            added = [rule for rule in rules if rule not in ours]
            if first not in listed and (kept or added):
                # Rules of one priority apply in the order of their creation, and this one must come first.
                # A deletion removes the older of two equal rules.
                added, obsolete = [first, *kept, *added], ours
            elif first in listed and not kept and not added:
                obsolete.append(first)
            await self._execute(_encode_rules(added, present=True), "cannot add a routing rule")
            await self._execute(
                _encode_rules(obsolete, present=False), "cannot delete a routing rule", done=_ABSENT
            )

    async def create_device(self) -> None:
        """Create the device ahead of need. A failure is reported when a guard is added.

        charon sends every client a MOBIKE address list update when an interface comes up. That must not
        happen in the middle of a takeover.
        """
        with suppress(KernelError):
            await self._prepare_device()

    async def _prepare_device(self) -> int:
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


def _encode_rules(rules: Iterable[Rule], *, present: bool) -> list[bytearray]:
    return [encode_rule(rule, present=present) for rule in rules]


def _device_index() -> int | None:
    try:
        return socket.if_nametoindex(DEVICE)
    except OSError:
        return None
