"""A minimal event loop that runs the coroutines of one simulated process on the virtual clock."""

import math
import types
from collections import deque
from collections.abc import Awaitable, Callable, Generator, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, contextmanager, nullcontext
from functools import partial

import trio

from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS, Action, Scheduled, VirtualClock
from sim.world.process import Process

_PAUSE_POLL_NS = 5 * MILLISECOND_NS


@types.coroutine
def _suspend(register: Callable[[Action], object]) -> Generator[Callable[[Action], object]]:
    """Suspend the calling task. `register` is given the function that resumes it."""
    yield register


class _Cancelled(BaseException):
    """A deadline of the task has passed."""


class Task:
    """A running coroutine. `context` is free for its own use."""

    def __init__(self, runtime: VirtualRuntime, work: Awaitable[object]) -> None:
        self.context: object = None
        self.deadline_s = math.inf
        self._runtime = runtime
        self._work = work.__await__()
        self._turn = 0
        self._timeout: Scheduled | None = None

    def resume(self, turn: int, *, cancel: bool = False) -> None:
        """Run until the next wait, unless this wait is already over. Exceptions end the simulation."""
        if turn != self._turn:
            return
        self._turn += 1
        if self._timeout is not None:
            self._timeout.cancel()
        self._runtime.task = self
        try:
            register = self._work.throw(_Cancelled()) if cancel else self._work.send(None)
        except StopIteration:
            return
        register(partial(self.resume, self._turn))
        if self.deadline_s < math.inf:
            due_ns = math.ceil(self.deadline_s * SECOND_NS) + 1
            self._timeout = self._runtime.call_at(due_ns, partial(self.resume, self._turn, cancel=True))


class VirtualRuntime:
    """Implements the reconciler's `Runtime`.

    Tasks wait while their process is paused. When it dies they are never resumed, so they cannot clean up.

    Attributes:
        task: the running task.
    """

    def __init__(self, clock: VirtualClock, process: Callable[[], Process]) -> None:
        self.task: Task
        self._clock = clock
        self._process = process

    def start_soon(self, work: Callable[[], Awaitable[object]], /) -> None:
        self.call_at(0, lambda: Task(self, work()).resume(0))

    def call_at(self, at_ns: int, action: Action) -> Scheduled:
        """Call `action` at that time, or after a pause of the process; never if the process dies first."""

        def call() -> None:
            process = self._process()
            if process.is_running:
                action()
            elif process.is_alive:
                self._clock.after(_PAUSE_POLL_NS, call)

        return self._clock.at(at_ns, call)

    async def sleep_ns(self, duration_ns: int) -> None:
        await _suspend(partial(self.call_at, self._clock.now_ns + duration_ns))

    def now_s(self) -> float:
        return self._clock.now_ns / SECOND_NS

    async def sleep(self, seconds: float) -> None:
        await self.sleep_ns(round(seconds * SECOND_NS))

    async def checkpoint(self) -> None:
        """Computation takes no virtual time, so no other task can be overdue."""

    @contextmanager
    def move_on_at(self, deadline_s: float) -> Iterator[None]:
        task = self.task
        outer_s, task.deadline_s = task.deadline_s, min(task.deadline_s, deadline_s)
        try:
            yield
        except _Cancelled:
            if outer_s <= deadline_s:
                raise
        finally:
            task.deadline_s = outer_s

    @contextmanager
    def fail_after(self, seconds: float) -> Iterator[None]:
        with self.move_on_at(self.now_s() + seconds):
            yield
            return
        raise trio.TooSlowError

    def shielded(self) -> AbstractContextManager[object]:
        """A simulated process ends only by being killed."""
        return nullcontext()

    def open_nursery(self) -> AbstractAsyncContextManager[VirtualRuntime]:
        """Its tasks end with the process."""
        return nullcontext(self)

    def new_event(self) -> _Event:
        return _Event(self)

    def new_lock(self) -> _Lock:
        return _Lock(self)


class _Event:
    def __init__(self, runtime: VirtualRuntime) -> None:
        self._runtime = runtime
        self._waiting: list[Action] | None = []

    def set(self) -> None:
        waiting, self._waiting = self._waiting, None
        for resume in waiting or ():
            self._runtime.call_at(0, resume)

    def is_set(self) -> bool:
        return self._waiting is None

    async def wait(self) -> None:
        if self._waiting is not None:
            await _suspend(self._waiting.append)


class _Lock:
    """First come, first served."""

    def __init__(self, runtime: VirtualRuntime) -> None:
        self._runtime = runtime
        self._is_held = False
        self._waiting: deque[Action] = deque()

    async def __aenter__(self) -> None:
        assert self._runtime.task.deadline_s == math.inf, "waiting for this lock cannot be cancelled"
        if self._is_held:
            await _suspend(self._waiting.append)
        self._is_held = True

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is GeneratorExit:
            # The garbage collector closes the tasks of a dead process. That must not affect the run.
            return
        if self._waiting:
            self._runtime.call_at(0, self._waiting.popleft())
        else:
            self._is_held = False
