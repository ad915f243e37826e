"""A minimal event loop that runs the coroutines of one simulated process on the virtual clock."""

from __future__ import annotations

import types
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from contextlib import AbstractContextManager, nullcontext
from typing import Any, TypeVar

from sim.process import Process
from sim.virtual_clock import MILLISECOND_NS, SECOND_NS, Action, VirtualClock

T = TypeVar("T")

_PAUSE_POLL_NS = 5 * MILLISECOND_NS


@types.coroutine
def _suspend(register: Callable[[Action], None]) -> Generator[Callable[[Action], None], None, None]:
    """Suspend the calling task. `register` is given the function that resumes it."""
    yield register


class VirtualRuntime:
    """Implements `gossipsa.backends.install.client_runtime.Runtime`.

    Tasks wait while their process is paused. When it dies they are never resumed, so they cannot clean up.

    Attributes:
        context: the value that the running task was started with; None outside a task.
    """

    def __init__(self, clock: VirtualClock, process: Callable[[], Process]) -> None:
        self.context: object = None
        self._clock = clock
        self._process = process

    def start(self, task: Coroutine[Any, Any, None], *, context: object) -> None:
        """Run a task until it first waits. Its exceptions end the simulation."""

        def resume() -> None:
            outer, self.context = self.context, context
            try:
                register = task.send(None)
            except StopIteration:
                return
            finally:
                self.context = outer
            register(resume)

        resume()

    def run_now(self, task: Coroutine[Any, Any, T]) -> T:
        """Run a task that does not wait, and return its result."""
        try:
            task.send(None)
        except StopIteration as stop:
            result: T = stop.value
            return result
        raise AssertionError(f"{task} had to wait; use start() for it")

    def call_at(self, at_ns: int, action: Action) -> None:
        """Call `action` at that time, or after a pause of the process; never if the process dies first."""

        def call() -> None:
            process = self._process()
            if process.is_running:
                action()
            elif process.is_alive:
                self._clock.after(_PAUSE_POLL_NS, call)

        self._clock.at(at_ns, call)

    async def sleep_ns(self, duration_ns: int) -> None:
        await _suspend(lambda resume: self.call_at(self._clock.now_ns + duration_ns, resume))

    def now_s(self) -> float:
        return self._clock.now_ns / SECOND_NS

    async def sleep(self, seconds: float) -> None:
        await self.sleep_ns(round(seconds * SECOND_NS))

    async def checkpoint(self) -> None:
        """Computation takes no virtual time, so no other task can be overdue."""

    def fail_after(self, seconds: float) -> AbstractContextManager[object]:
        """Simulated requests may fail, but they never hang, so there is nothing to time out."""
        return nullcontext()

    def new_lock(self) -> Semaphore:
        return Semaphore(self, value=1)


class Semaphore:
    """A first-come, first-served semaphore. With a value of one it is a lock, for `async with`."""

    def __init__(self, runtime: VirtualRuntime, *, value: int = 0) -> None:
        self._runtime = runtime
        self._value = value
        self._waiting: deque[Action] = deque()

    async def acquire(self) -> None:
        if self._value:
            self._value -= 1
        else:
            await _suspend(self._waiting.append)

    def release(self) -> None:
        """Resume the first waiting task at once."""
        if self._waiting:
            self._waiting.popleft()()
        else:
            self._value += 1

    async def __aenter__(self) -> None:
        await self.acquire()

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is GeneratorExit:
            # The garbage collector closes the tasks of a dead process. That must not affect the run.
            return
        if self._waiting:
            # The holder runs on until it waits, as it would on trio.
            self._runtime.call_at(0, self._waiting.popleft())
        else:
            self._value += 1
