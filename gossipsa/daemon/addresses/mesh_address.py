"""Detects that the host's mesh address has been replaced by another address."""

from collections.abc import Awaitable, Callable, Collection

import trio

from gossipsa.backends.kernel.host_addresses import HostAddress, ask_host_addresses
from gossipsa.backends.netlink.changes import ADDRESSES, next_change, subscribe
from gossipsa.identifiers import IpAddress

_GATHER_S = 0.2
"""Time for a removal and an addition to arrive together. A later addition triggers another check."""


def successor(
    address: IpAddress, before: Collection[HostAddress], now: Collection[HostAddress]
) -> IpAddress | None:
    """The replacement of a removed address: the only new address of its family on the same interface.

    None if the address is still present, if the host never had it (1:1 NAT), or if there is no single
    candidate.
    """
    interfaces = {each.interface for each in before if each.address == address}
    if not interfaces or any(each.address == address for each in now):
        return None
    came = {
        each.address
        for each in now
        if each.interface in interfaces and each.address.version == address.version and each not in before
    }
    return came.pop() if len(came) == 1 else None


class MeshAddress:
    """Tracks the mesh address of a gateway that listens on a wildcard address."""

    def __init__(self, address: IpAddress) -> None:
        self._address = address

    async def follow(
        self,
        tell: Callable[[IpAddress], Awaitable[None]],
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Report each new address until cancelled.

        Raises:
            KernelError: changes of the host's addresses cannot be followed.
        """
        with subscribe(ADDRESSES) as changes:
            # The latest listing that included the mesh address.
            before = await ask_host_addresses()
            task_status.started()
            while True:
                await next_change(changes, gather_s=_GATHER_S)
                now = await ask_host_addresses()
                found = successor(self._address, before, now)
                if found is not None:
                    self._address = found
                    await tell(found)
                if any(each.address == self._address for each in now):
                    before = now
