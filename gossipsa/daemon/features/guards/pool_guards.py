"""Keeps forwarded traffic to the pools off the default route.

With a routed pool or a public address, replies can come to a gateway that has never served their client.
"""

import trio

from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel
from gossipsa.backends.strongswan.files.configured_pools import ConfiguredPools, Pools
from gossipsa.daemon.features.refusals import Refusals
from gossipsa.daemon.features.task import Daemon
from gossipsa.errors import KernelError

_READ_S = 10.0
"""How often charon's files are checked."""


class PoolGuards:
    def __init__(self, daemon: Daemon, kernel: XfrmKernel) -> None:
        self._kernel = kernel
        self._pools = ConfiguredPools()
        self._refusals = Refusals(daemon, "guard-refused", "pool guards")
        self._guarded: Pools | None = None

    async def run(self) -> None:
        while True:
            await self.update()
            await trio.sleep(_READ_S)

    async def update(self) -> None:
        if (pools := await self._pools.read()) != self._guarded:
            self._guarded = None
            try:
                await self._kernel.guard_pools(tuple(pools))
                self._guarded = pools
                self._refusals.note("")
            except KernelError as error:
                self._refusals.note(str(error))
