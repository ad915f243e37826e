"""Checks links and routes whenever netlink reports a change."""

from __future__ import annotations

import errno
import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

import trio

from gossipsa.backends.kernel.xfrm.netlink import NETLINK_ROUTE, NetlinkRefusal
from gossipsa.backends.kernel.xfrm.request_socket import NetlinkSocket, RequestSocket
from gossipsa.backends.kernel.xfrm.routing_messages import (
    TableRoute,
    decode_link_flags,
    decode_route,
    encode_link_query,
    encode_route_match,
)
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress

_LINK_GROUPS = (1,)
"""RTNLGRP_LINK."""
_ROUTE_GROUPS = (1, 5, 7, 8, 9, 11, 19, 32)
"""Also addresses, routes, rules and next hops. IPv4 does not report the routes that vanish with those."""
_RECEIVE_BUFFER_BYTES = 1 << 12
"""Small: notifications only trigger new queries, so a burst of them may overflow."""
_ANSWER_WAIT_S = 5.0
_PAUSE_S = 0.05
"""The least time between two queries. A takeover changes thousands of routes."""
_RETRY_S = 1.0
_IFF_UP, _IFF_RUNNING, _IFF_LOWER_UP = 0x1, 0x40, 0x10000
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
    groups = _ROUTE_GROUPS if routes else _LINK_GROUPS
    while True:
        try:
            with (
                NetlinkSocket(
                    NETLINK_ROUTE, receive_buffer_bytes=_RECEIVE_BUFFER_BYTES, groups=groups
                ) as changes,
                RequestSocket(NETLINK_ROUTE, timeout_s=_ANSWER_WAIT_S) as kernel,
            ):
                while True:
                    await tell(await _problems(kernel, interfaces, routes))
                    # The kernel announces a link's change before it updates the routes, so ask twice.
                    await trio.sleep(_PAUSE_S)
                    has_changed = _discard_waiting(changes)
                    await tell(await _problems(kernel, interfaces, routes))
                    if has_changed:
                        await trio.sleep(_PAUSE_S)
                    else:
                        await _wait_for_either(changes.receive, prompted)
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


def _discard_waiting(changes: NetlinkSocket) -> bool:
    """Empty the socket. Returns True if there were notifications."""
    count = 0
    while True:
        # An overflow is reported once, as an error.
        with suppress(OSError):
            if changes.receive_nowait() is None:
                return count > 0
        count += 1


async def _problems(
    kernel: RequestSocket, interfaces: Sequence[str], routes: Sequence[IpAddress]
) -> list[str]:
    links = await kernel.ask([encode_link_query(name) for name in interfaces], decode_link_flags)
    matches = await kernel.ask([encode_route_match(address) for address in routes], decode_route)
    return [*map(_link_problem, links), *map(_route_problem, matches)]


def _link_problem(flags: int | NetlinkRefusal) -> str:
    if not isinstance(flags, int):
        return "does not exist" if flags.errno == errno.ENODEV else _refused(flags)
    if not flags & _IFF_UP:
        return "is administratively down"
    if not flags & _IFF_LOWER_UP:
        return "has no carrier"
    return "" if flags & _IFF_RUNNING else "is not operational"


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
