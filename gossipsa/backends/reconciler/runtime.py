"""The event loop services that the reconciler uses: trio in the daemon, a virtual clock in the simulator."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Protocol

import trio

from gossipsa.backends.reconciler.client_runtime import Runtime, TrioRuntime


class Event(Protocol):
    def set(self) -> None: ...

    def is_set(self) -> bool: ...

    async def wait(self) -> None: ...


class Nursery(Protocol):
    def start_soon(self, task: Callable[[], Awaitable[object]], /) -> None: ...


class TaskRuntime(Runtime, Protocol):
    """Each method behaves like its namesake in trio."""

    def new_event(self) -> Event: ...

    def open_nursery(self) -> AbstractAsyncContextManager[Nursery]: ...

    def move_on_at(self, deadline_s: float) -> AbstractContextManager[object]: ...

    def shielded(self) -> AbstractContextManager[object]:
        """Let the block finish even if the daemon is stopping."""


class TrioTaskRuntime(TrioRuntime):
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

    def __init__(self, runtime: TaskRuntime) -> None:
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
