"""Guards all pools, on a gateway that can attract the traffic of clients that it does not serve."""

import trio

from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel
from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.core.model.effects import Report
from gossipsa.daemon.features.routed.pool_routes import Pools, pools_in
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.errors import KernelError

_READ_S = 10.0
"""How often charon's files are read."""


class Refusals:
    """Reports that the kernel refuses one kind of object."""

    def __init__(self, daemon: Daemon, event: str, kind: str) -> None:
        self._daemon, self._event, self._kind = daemon, event, kind
        self._problem = ""

    def note(self, problem: str) -> None:
        if problem and problem != self._problem:
            self._daemon.report(Report(event=self._event, detail=problem))
        # A single refusal can be a race with an address that is leaving.
        self._daemon.note_unrepaired(self._kind, problem if self._problem else "")
        self._problem = problem


class PoolGuards(Task):
    """Follows charon's files.

    Attributes:
        pools: as last read.
    """

    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._kernel = daemon.kernel
        self._refusals = Refusals(daemon, "guard-refused", "pool guards")
        self._guarded: Pools | None = None
        self.pools: Pools = {}

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self.run)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        await self.update()
        task_status.started()
        while True:
            await trio.sleep(_READ_S)
            await self.update()

    async def update(self) -> None:
        files = await trio.to_thread.run_sync(read_charon_configuration)
        # A file that cannot be read just now may have the pools that are in use.
        self.pools = {**(self.pools if files.unreadable else {}), **pools_in(files)}
        if isinstance(self._kernel, XfrmKernel) and self.pools != self._guarded:
            self._guarded = None
            try:
                await self._kernel.guard_pools(tuple(self.pools))
                self._guarded = self.pools
                self._refusals.note("")
            except KernelError as error:
                self._refusals.note(str(error))
