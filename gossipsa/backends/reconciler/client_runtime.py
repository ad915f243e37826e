"""Time and locks for the procedures that install and remove clients.

The procedures await only the kernel, the IKE daemon and this interface. The daemon runs them on trio; the
simulator runs the same code on its virtual clock. Do not call trio from a procedure directly.
"""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Protocol

import trio


class Runtime(Protocol):
    """The event loop services that the procedures use."""

    def now_s(self) -> float:
        """Return the monotonic time."""

    async def sleep(self, seconds: float) -> None: ...

    async def checkpoint(self) -> None:
        """Let other tasks run."""

    def fail_after(self, seconds: float) -> AbstractContextManager[object]:
        """Cancel the block with `trio.TooSlowError` if it takes longer than this."""

    def new_lock(self) -> AbstractAsyncContextManager[object]:
        """Return a lock that is granted in the order of the requests."""


class TrioRuntime:
    """The daemon's `Runtime`."""

    def now_s(self) -> float:
        return trio.current_time()

    async def sleep(self, seconds: float) -> None:
        await trio.sleep(seconds)

    async def checkpoint(self) -> None:
        await trio.lowlevel.checkpoint()

    def fail_after(self, seconds: float) -> AbstractContextManager[object]:
        return trio.fail_after(seconds)

    def new_lock(self) -> AbstractAsyncContextManager[object]:
        return trio.Lock()
