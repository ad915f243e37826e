"""Block policies for clients that have moved away, where `departure_routes` is not enough.

A configured route to a client's address may lead out by the same next hop as its tunnel did. Such a route
takes precedence over the guard tables, so these policies drop what would leave by its interface. They come
after all other policies and expire after some minutes. Policies that older versions left expire here too.
"""

import errno
import time
from collections.abc import Iterable, Sequence
from itertools import islice

import trio

from gossipsa.backends.kernel.backend import Answer, ClientRoute
from gossipsa.backends.kernel.covering_network import network_of
from gossipsa.backends.kernel.xfrm.codec.uapi import Selector
from gossipsa.backends.kernel.xfrm.spd.guards import LAST_PRIORITY
from gossipsa.backends.kernel.xfrm.spd.policies import (
    GUARD_USER,
    PolicyRecord,
    drop_selectors,
    encode_block,
    encode_unblock,
    execute_groups,
)
from gossipsa.backends.netlink.framing import NetlinkRefusal
from gossipsa.backends.netlink.routes import decode_next_hop, decode_route, encode_lookup
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.errors import KernelError

GUARDED_S = 300.0
"""How long a guard lasts: longer than routing daemons take to notice a dead neighbour."""
_LOOK_S = 10.0
_ENDED_AT_ONCE = 128
"""Policies deleted per batch: about 3 ms of work, after which the socket yields to other tasks."""


class Departures:
    """Adds and expires the block policies of departed clients.

    Args:
        xfrm, route: request sockets.
        left: gossipsa's policies that an earlier instance left. Its departure policies expire here too.
    """

    def __init__(
        self, *, xfrm: RequestSocket, route: RequestSocket, left: Iterable[PolicyRecord] = ()
    ) -> None:
        self._xfrm = xfrm
        self._route = route
        self._since_s: dict[Selector, float] = {}
        """When each policy was added, oldest first."""
        for record in left:
            if is_of_departure(record):
                self._since_s[record.selector] = time.monotonic()

    async def guard(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        """Block unencrypted traffic to the destinations of these routes. Raises KernelError."""
        towards = dict.fromkeys(route.towards for route in routes)
        next_hops = await self._route.ask([encode_lookup(address) for address in towards], decode_next_hop)
        to_client = {
            address: 0 if isinstance(next_hop, NetlinkRefusal) else next_hop.interface_index
            for address, next_hop in zip(towards, next_hops, strict=True)
        }
        networks = [network_of(route.destination) for route in routes]
        matches = await self._route.ask(
            [encode_lookup(network.network_address, tells_route=True) for network in networks], decode_route
        )
        messages = []
        for route, network, match in zip(routes, networks, matches, strict=True):
            default = (
                0 if isinstance(match, NetlinkRefusal) or match.destination.prefixlen else match.interface
            )
            interfaces = {to_client[route.towards], default} - {0}
            selectors = [
                selector._replace(interface_index=interface)
                for interface in sorted(interfaces)
                for selector in drop_selectors([network], route.sources, user=GUARD_USER)
            ]
            for selector in selectors:
                self._since_s.pop(selector, None)
                self._since_s[selector] = time.monotonic()
            messages.append(
                [encode_block(selector, priority=LAST_PRIORITY, interface_id=0) for selector in selectors]
            )
        return await execute_groups(
            self._xfrm,
            messages,
            lambda index: f"cannot block unencrypted traffic to {networks[index]}",
            done=(errno.EEXIST,),
        )

    async def end_old(self, *, now_s: float) -> None:
        """Delete the expired policies. Raises KernelError."""
        while over := [
            selector
            for selector, since_s in islice(self._since_s.items(), _ENDED_AT_ONCE)
            if now_s - since_s >= GUARDED_S
        ]:
            for selector in over:
                del self._since_s[selector]
            await self._xfrm.execute([encode_unblock(selector, interface_id=0) for selector in over])

    async def run(self) -> None:
        """Delete expired policies periodically until cancelled."""
        while True:
            await trio.sleep(_LOOK_S)
            try:
                await self.end_old(now_s=time.monotonic())
            except KernelError:
                continue  # A leftover policy is harmless.


def is_of_departure(record: PolicyRecord) -> bool:
    """True if this module created the policy."""
    return record.selector.user == GUARD_USER and record.selector.interface_index != 0
