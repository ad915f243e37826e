"""Notices that the address by which others reach this gateway has become another one."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress

import trio

from gossipsa.backends.kernel.host_addresses import HostAddress, ask_host_addresses
from gossipsa.backends.kernel.xfrm.netlink import NETLINK_ROUTE
from gossipsa.backends.kernel.xfrm.request_socket import NetlinkSocket
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress

_GROUPS = (5, 9)
"""RTNLGRP_IPV4_IFADDR and RTNLGRP_IPV6_IFADDR."""
_RECEIVE_BUFFER_BYTES = 1 << 18
_GATHER_S = 0.2
"""Both changes come together. If the new address comes later, that is a change of its own."""


def successor(
    address: IpAddress, before: Collection[HostAddress], now: Collection[HostAddress]
) -> IpAddress | None:
    """What took the place of an address that the host had: the only new one of its family on its interface.

    None if the address is still there, if it never was (others know it from a NAT), or if that is not clear.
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
    """Follows the address of the mesh. Only of use to a gateway that listens on all of its addresses."""

    def __init__(self, address: IpAddress) -> None:
        self._address = address

    async def follow(
        self,
        tell: Callable[[IpAddress], Awaitable[None]],
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Tells each new address until cancelled.

        Raises:
            KernelError: changes of the host's addresses cannot be followed.
        """
        with NetlinkSocket(
            NETLINK_ROUTE, receive_buffer_bytes=_RECEIVE_BUFFER_BYTES, groups=_GROUPS
        ) as changes:
            # The last addresses among which ours was.
            before = await ask_host_addresses()
            task_status.started()
            while True:
                # If some were lost, it is asked all the same what there is.
                with suppress(OSError, KernelError):
                    await changes.receive()
                await trio.sleep(_GATHER_S)
                now = await ask_host_addresses()
                found = successor(self._address, before, now)
                if found is not None:
                    self._address = found
                    await tell(found)
                if any(each.address == self._address for each in now):
                    before = now
