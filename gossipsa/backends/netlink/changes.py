"""Waits for changes of links, addresses or routes.

A notification only prompts a new query. Its content does not matter, and a burst may overflow the socket.
"""

from collections.abc import Sequence
from contextlib import suppress

import trio

from gossipsa.backends.netlink.framing import NETLINK_ROUTE
from gossipsa.backends.netlink.sockets import NetlinkSocket
from gossipsa.backends.packets.bpf import Program
from gossipsa.errors import KernelError

# RTNLGRP_*, for both address families.
LINKS, ADDRESSES, ROUTES, RULES, NEXT_HOPS = (1,), (5, 9), (7, 11), (8, 19), (32,)
BUFFER_BYTES = 1 << 12


def subscribe(groups: Sequence[int], *, only: Program = ()) -> NetlinkSocket:
    """Open a socket for the notifications that pass a filter. Raises KernelError without CAP_NET_ADMIN."""
    return NetlinkSocket(NETLINK_ROUTE, receive_buffer_bytes=BUFFER_BYTES, groups=groups, only=only)


async def next_change(changes: NetlinkSocket, *, gather_s: float = 0.0) -> None:
    """Wait for a change, and then `gather_s` for those that follow it."""
    with suppress(OSError, KernelError):
        await changes.receive()
    await trio.sleep(gather_s)
    discard_waiting(changes)


def discard_waiting(changes: NetlinkSocket) -> bool:
    """Empty the socket. Returns True if there were notifications."""
    has_changed = False
    while True:
        # An overflow is reported once, as an error.
        with suppress(OSError, KernelError):
            if changes.receive_nowait() is None:
                return has_changed
        has_changed = True
