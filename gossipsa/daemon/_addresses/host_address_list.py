"""Tells the core which addresses the host has, so that it notices an IKE address that is missing."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

from gossipsa.backends.kernel.host_addresses import ask_host_addresses
from gossipsa.backends.kernel.xfrm.netlink import NETLINK_ROUTE
from gossipsa.backends.kernel.xfrm.request_socket import NetlinkSocket
from gossipsa.core.model.inputs import HostAddressesListed, Input
from gossipsa.errors import KernelError

_GROUPS = (5, 9)
"""RTNLGRP_IPV4_IFADDR and RTNLGRP_IPV6_IFADDR."""
_RECEIVE_BUFFER_BYTES = 1 << 12
"""Small: notifications only trigger a new listing, so a burst of them may overflow."""
_GATHER_S = 1.0


async def follow_host_addresses(
    tell: Callable[[Input], Awaitable[None]], *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Report the host's addresses now and after each change, until cancelled.

    Raises:
        KernelError: changes of the host's addresses cannot be followed.
    """
    with NetlinkSocket(NETLINK_ROUTE, receive_buffer_bytes=_RECEIVE_BUFFER_BYTES, groups=_GROUPS) as changes:
        task_status.started()
        told = None
        while True:
            found = frozenset(each.address for each in await ask_host_addresses(every=True))
            if found != told:
                told = found
                await tell(HostAddressesListed(addresses=found))
            with suppress(OSError, KernelError):
                await changes.receive()
            with trio.move_on_after(_GATHER_S):
                while True:
                    with suppress(OSError, KernelError):
                        await changes.receive()
                    await trio.lowlevel.checkpoint()
