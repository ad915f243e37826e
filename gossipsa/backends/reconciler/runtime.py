"""The event loop services that the reconciler uses: trio in the daemon, a virtual clock in the simulator.

The steps await only the kernel, the IKE daemon and this interface, and never call trio directly.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Protocol

import trio


class Event(Protocol):
    def set(self) -> None: ...

    def is_set(self) -> bool: ...

    async def wait(self) -> None: ...


class Nursery(Protocol):
    def start_soon(self, task: Callable[[], Awaitable[object]], /) -> None: ...


class Runtime(Protocol):
    """Each method behaves like its namesake in trio."""

    def now_s(self) -> float:
        """Return the monotonic time."""

    async def sleep(self, seconds: float) -> None: ...

    async def checkpoint(self) -> None: ...

    def fail_after(self, seconds: float) -> AbstractContextManager[object]: ...

    def new_lock(self) -> AbstractAsyncContextManager[object]:
        """Return a lock that is granted in the order of the requests."""

    def new_event(self) -> Event: ...

    def open_nursery(self) -> AbstractAsyncContextManager[Nursery]: ...

    def move_on_at(self, deadline_s: float) -> AbstractContextManager[object]: ...

    def shielded(self) -> AbstractContextManager[object]:
        """Let the block finish even if the daemon is stopping."""


class TrioRuntime:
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

    def new_event(self) -> Event:
        return trio.Event()

    def open_nursery(self) -> AbstractAsyncContextManager[Nursery]:
        return trio.open_nursery()

    def move_on_at(self, deadline_s: float) -> AbstractContextManager[object]:
        return trio.move_on_at(deadline_s)

    def shielded(self) -> AbstractContextManager[object]:
        return trio.CancelScope(shield=True)


class Signal:
    """Wakes the tasks that are waiting at that moment."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._event: Event | None = None

    def notify(self) -> None:
        event, self._event = self._event, None
        if event is not None:
            event.set()

    async def wait(self) -> None:
        if self._event is None:
            self._event = self._runtime.new_event()
        await self._event.wait()


async def in_slices[T](runtime: Runtime, items: Sequence[T], at_once: int) -> AsyncIterator[Sequence[T]]:
    """Yield slices of `at_once` items, letting other tasks run in between."""
    for start in range(0, len(items), at_once):
        if start:
            await runtime.checkpoint()
        yield items[start : start + at_once]
