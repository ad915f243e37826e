"""Tracks the local IKE addresses as the host's addresses and the IKE daemon's configuration change."""

from collections.abc import Awaitable, Callable, Collection

import trio

from gossipsa.backends.kernel.host_addresses import ask_host_addresses, local_mesh_address, serving_addresses
from gossipsa.backends.netlink.changes import ADDRESSES, next_change, subscribe
from gossipsa.core.model.ike_addresses import replace_by_family
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress

_GATHER_S = 1.0
"""The debounce delay. Addresses change in bursts, and new IPv6 addresses are tentative at first."""


class OwnAddresses:
    """Detects the IKE addresses again after each change.

    Args:
        known: the advertised mesh address, which clients use too.
        listen: the mesh's listen address, if the host may be behind a 1:1 NAT.
        first: the addresses that were detected at startup.
        named: returns the addresses in the IKE daemon's configuration, as far as they are known.
    """

    def __init__(
        self,
        known: IpAddress,
        *,
        first: tuple[IpAddress, ...],
        named: Callable[[], Collection[IpAddress]] = tuple,
        listen: IpAddress | None = None,
    ) -> None:
        self._known = known
        self._listens_on = listen
        self._found = first
        self._named = named
        self._changed = trio.Event()

    def look_again(self) -> None:
        """Schedule a new detection, because the IKE daemon's configuration has changed."""
        self._changed.set()

    def move_to(self, known: IpAddress) -> None:
        """Schedule a new detection for a changed mesh address."""
        self._known = known
        self._changed.set()

    async def follow(
        self,
        tell: Callable[[tuple[IpAddress, ...]], Awaitable[None]],
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Report the local IKE addresses whenever they change, until cancelled.

        Raises:
            KernelError: changes of the host's addresses cannot be followed.
        """
        async with trio.open_nursery() as nursery:
            await nursery.start(self._listen)
            task_status.started()
            while True:
                await self._changed.wait()
                await trio.sleep(_GATHER_S)
                self._changed = trio.Event()
                try:
                    inside = await trio.to_thread.run_sync(
                        local_mesh_address, self._listens_on or self._known, self._known
                    )
                except KernelError:
                    self._changed.set()
                    continue
                found = serving_addresses(self._known, await ask_host_addresses(), named=self._named())
                found = replace_by_family(found, (inside,))
                if found != self._found:
                    self._found = found
                    await tell(found)

    async def _listen(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        with subscribe(ADDRESSES) as changes:
            task_status.started()
            while True:
                await next_change(changes)
                self._changed.set()
