"""Checks links and routes whenever netlink reports a change."""

import errno
import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

import trio

from gossipsa.backends.netlink import changes
from gossipsa.backends.netlink.framing import NETLINK_ROUTE, NetlinkRefusal
from gossipsa.backends.netlink.links import (
    IFF_LOWER_UP,
    IFF_RUNNING,
    IFF_UP,
    LinkState,
    decode_link_state,
    encode_link_query,
)
from gossipsa.backends.netlink.routes import TableRoute, decode_route, encode_lookup
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress

_ROUTE_GROUPS = changes.ROUTES + changes.RULES + changes.LINKS + changes.ADDRESSES + changes.NEXT_HOPS
"""IPv4 does not report the routes that vanish with a link, an address or a next hop."""
_ANSWER_WAIT_S = 5.0
_PAUSE_S = 0.05
"""The least time between two queries. A takeover changes thousands of routes."""
_RETRY_S = 1.0
_UNUSABLE_ROUTES = {errno.EINVAL: "a blackhole route", errno.EACCES: "a prohibit route"}


async def follow_links(
    interfaces: Sequence[str],
    routes: Sequence[IpAddress],
    tell: Callable[[list[str]], Awaitable[None]],
    prompted: Callable[[], Awaitable[None]] = trio.sleep_forever,
) -> None:
    """Report the problem of each interface and then of each route, now and after changes, until cancelled.

    Args:
        prompted: returns when there is another reason to query the kernel.
    """
    groups = _ROUTE_GROUPS if routes else changes.LINKS
    while True:
        try:
            with (
                changes.subscribe(groups) as notifications,
                RequestSocket(NETLINK_ROUTE, timeout_s=_ANSWER_WAIT_S) as kernel,
            ):
                while True:
                    await tell(await _problems(kernel, interfaces, routes))
                    # The kernel announces a link's change before it updates the routes, so ask twice.
                    await trio.sleep(_PAUSE_S)
                    has_changed = changes.discard_waiting(notifications)
                    await tell(await _problems(kernel, interfaces, routes))
                    if has_changed:
                        await trio.sleep(_PAUSE_S)
                    else:
                        await _wait_for_either(notifications.receive, prompted)
        except KernelError as error:
            await tell([f"cannot be checked: {error}"] * (len(interfaces) + len(routes)))
            await trio.sleep(_RETRY_S)


async def _wait_for_either(*waits: Callable[[], Awaitable[object]]) -> None:
    async def end_after(wait: Callable[[], Awaitable[object]]) -> None:
        # Lost notifications count as a change.
        with suppress(OSError, KernelError):
            await wait()
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        for wait in waits:
            nursery.start_soon(end_after, wait)


async def _problems(
    kernel: RequestSocket, interfaces: Sequence[str], routes: Sequence[IpAddress]
) -> list[str]:
    links = await kernel.ask([encode_link_query(name) for name in interfaces], decode_link_state)
    matches = await kernel.ask([encode_lookup(address, tells_route=True) for address in routes], decode_route)
    return [*map(link_problem, links), *map(_route_problem, matches)]


def link_problem(link: LinkState | NetlinkRefusal) -> str:
    """Why a link passes no frames, or an empty string."""
    if not isinstance(link, LinkState):
        return "does not exist" if link.errno == errno.ENODEV else _refused(link)
    if not link.flags & IFF_UP:
        return "is administratively down"
    if not link.flags & IFF_LOWER_UP:
        return "has no carrier"
    return "" if link.flags & IFF_RUNNING else "is not operational"


def _route_problem(route: TableRoute | NetlinkRefusal) -> str:
    if isinstance(route, TableRoute):
        if route.destination.prefixlen == 0:
            return "only the default route leads there"
        return "the link of its route has no carrier" if route.is_link_down else ""
    if route.errno in (errno.ENETUNREACH, errno.EHOSTUNREACH):
        return "no route leads there"
    if route.errno in _UNUSABLE_ROUTES:
        return f"{_UNUSABLE_ROUTES[route.errno]} covers it"
    return _refused(route)


def _refused(refusal: NetlinkRefusal) -> str:
    return f"cannot be checked: {os.strerror(refusal.errno)}"
