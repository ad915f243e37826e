"""Tells the core which addresses the host has, so that it notices an IKE address that is missing."""

from collections.abc import Awaitable, Callable

import trio

from gossipsa.backends.kernel.host_addresses import ask_host_addresses
from gossipsa.backends.netlink.changes import ADDRESSES, next_change, subscribe
from gossipsa.core.model.inputs import HostAddressesListed, Input

_GATHER_S = 1.0


async def follow_host_addresses(
    tell: Callable[[Input], Awaitable[None]],
    gained: Callable[[], None] = lambda: None,
    *,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Report the host's addresses now and after each change, until cancelled.

    Raises:
        KernelError: changes of the host's addresses cannot be followed.
    """
    with subscribe(ADDRESSES) as changes:
        task_status.started()
        told = None
        while True:
            found = frozenset(each.address for each in await ask_host_addresses(every=True))
            if told is not None and found - told:
                gained()
            if found != told:
                told = found
                await tell(HostAddressesListed(addresses=found))
            await next_change(changes, gather_s=_GATHER_S)
