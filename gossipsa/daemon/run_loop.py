"""What drives the core: inputs come by one bounded channel, effects go to who carries them out.

Datagrams go before all else: others wait for an answer, and take a gateway for dead that gives none.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from math import inf
from typing import Protocol

import trio

from gossipsa.core.model.effects import Effect
from gossipsa.core.model.inputs import CountersRead, FrameReceived, Input, TimerDue
from gossipsa.daemon.clock import NS_PER_S
from gossipsa.daemon.collector import collect_young
from gossipsa.daemon.gathered_inputs import GatheredInputs
from gossipsa.daemon.unread_datagrams import UnreadDatagrams

INPUTS_MAX = 4096
"""Inputs that wait. Their sources wait when it is full."""

_RUN_MIN = 16
"""Inputs that the core takes in one run, if they wait: of clients that move these are some 5 ms of work."""
_RUN_MAX = 128
_RUN_NS = 1_500_000
"""It takes more for so long: to end a run costs as much as a dozen message IDs that changed."""
_SHORT_FRAME_BYTES = 512
"""Acknowledgements, or news of a few clients: less work than a run of their own."""
_TURN_NS = 6_000_000
_DATAGRAMS_NS = 3_000_000
"""How much of a turn they may take while other inputs wait."""
_PROMPT_NS = 5_000_000
"""A timer that is no later than this was not held up by work."""
_COLLECTED_AFTER_NS = 30_000_000
"""Of work: what that leaves behind is looked at in a few milliseconds."""


class Core(Protocol):
    """The part of `gossipsa.core.gateway.Gateway` that the loop drives."""

    def handle_all(self, events: Iterable[Input], *, now_ns: int) -> tuple[Effect, ...]: ...

    def next_deadline_ns(self) -> int | None: ...


class RunLoop:
    """Drives a core.

    Args:
        unread: datagrams that wait; whoever adds some calls `wake`.
        carry_out: begins everything in a step's effects without blocking. What it returns are inputs that
            follow at once: refusals of effects that cannot even begin.
        clock_ns: monotonic nanoseconds.

    Attributes:
        inputs: where every source of inputs sends to.
    """

    def __init__(
        self,
        core: Core,
        *,
        unread: UnreadDatagrams,
        carry_out: Callable[[Sequence[Effect]], Sequence[Input]],
        clock_ns: Callable[[], int],
    ) -> None:
        self._core = core
        self._unread = unread
        self._carry_out = carry_out
        self._clock_ns = clock_ns
        self.inputs, self._arrivals = trio.open_memory_channel[Input](INPUTS_MAX)
        self._at_once: deque[Input] = deque()
        self._taken = 0
        """Counts inputs."""
        self._deadline_ns: int | None = None
        self._deadline_known = False
        self._sleep: trio.CancelScope | None = None
        """Ends at the deadline; there only while `run` has nothing to do."""

    def waiting(self) -> int:
        """Inputs that wait to be handled."""
        return len(self._unread) + len(self._at_once) + self._arrivals.statistics().current_buffer_used

    def wake(self) -> None:
        """Datagrams have arrived.

        If there is one, and nothing else to do, it is handled here and now: to wake `run` for it costs as
        much again.
        """
        if self._sleep is None:
            return
        if len(self._unread) == 1:
            self._read()
        self._sleep.deadline = -inf if self._unread or self._at_once else self._wake_s()

    async def run(self) -> None:
        """Handle inputs and deadlines until cancelled."""
        worked_ns = 0
        while True:
            await self._wait()
            begun_ns = self._clock_ns()
            handled = self._handle_arrivals()
            if self._is_due():
                is_late = self._is_due(late_ns=_PROMPT_NS)
                if handled or is_late:
                    await self._catch_up(is_late=is_late)
                if self._is_due():
                    self._step([TimerDue()])
            worked_ns += self._clock_ns() - begun_ns
            if worked_ns >= _COLLECTED_AFTER_NS:
                worked_ns = 0
                await trio.lowlevel.checkpoint()
                collect_young()

    async def _catch_up(self, *, is_late: bool) -> None:
        """Handle all that had arrived when a deadline passed: it may be the answer that stops this timer.

        So a gateway that has more to do than it can finds that it is late itself, and blames nobody. Where
        all have too little CPU, each one that is taken for dead makes more work for the others.
        """
        await trio.lowlevel.checkpoint()
        if is_late:
            # What arrived lies in sockets: one checkpoint wakes their readers, at the next they have run.
            await trio.lowlevel.checkpoint()
        left = self.waiting()
        while left > 0 and self._is_due():
            handled = self._handle_arrivals()
            if not handled:
                # What was left are datagrams that came too long ago.
                return
            left -= handled
            await trio.lowlevel.checkpoint()

    async def _wait(self) -> None:
        """Return when there is something to do; at once, but for a checkpoint, if there is already."""
        if self._at_once or self._unread or self._is_due():
            await trio.lowlevel.checkpoint()
            return
        with trio.CancelScope(deadline=self._wake_s()) as self._sleep:
            self._at_once.append(await self._arrivals.receive())
        self._sleep = None

    def _handle_arrivals(self) -> int:
        """Feed the core what waits, until those must have a turn who carry out its effects.

        Returns:
            How many inputs it took.
        """
        begun_ns = self._clock_ns()
        taken = self._taken
        while self._unread and self._clock_ns() - begun_ns < _DATAGRAMS_NS:
            self._read()
            self._taken += 1
        while (first := self._peek()) is not None:
            self._step(self._take_run(first))
            if self._clock_ns() - begun_ns >= _TURN_NS:
                break
        return self._taken - taken

    def _peek(self) -> Input | None:
        """The next input that waits, which is the first of `_at_once` then."""
        while True:
            if not self._at_once:
                try:
                    self._at_once.append(self._arrivals.receive_nowait())
                except trio.WouldBlock:
                    return None
            event = self._at_once[0]
            if not isinstance(event, GatheredInputs):
                return event
            self._at_once.popleft()
            self._at_once.extendleft(reversed(event.inputs))

    def _take_run(self, first: Input) -> Iterator[Input]:
        """The inputs of one run, each when the core is done with the one before: of long ones, one alone."""
        end_ns = self._clock_ns() + _RUN_NS
        for count in range(1, 2 if _is_long(first) else _RUN_MAX + 1):
            self._taken += 1
            yield self._at_once.popleft()
            following = self._peek()
            if following is None or _is_long(following):
                return
            if count % _RUN_MIN == 0 and self._clock_ns() >= end_ns:
                return

    def _read(self) -> None:
        """Handle the newest datagram, if it is worth it."""
        datagram = self._unread.take()
        if datagram is not None:
            self._step([datagram])

    def _step(self, events: Iterable[Input]) -> None:
        self._deadline_known = False
        effects = self._core.handle_all(events, now_ns=self._clock_ns())
        if effects:
            self._at_once.extend(self._carry_out(effects))

    def _wake_s(self) -> float:
        """When the deadline comes, on trio's clock."""
        deadline_ns = self._next_deadline_ns()
        if deadline_ns is None:
            return inf
        return trio.current_time() + max(0, deadline_ns - self._clock_ns()) / NS_PER_S

    def _is_due(self, *, late_ns: int = 0) -> bool:
        deadline_ns = self._next_deadline_ns()
        # The clock goes on while the core is asked.
        return deadline_ns is not None and deadline_ns + late_ns <= self._clock_ns()

    def _next_deadline_ns(self) -> int | None:
        """The core's, which only an input changes."""
        if not self._deadline_known:
            self._deadline_ns, self._deadline_known = self._core.next_deadline_ns(), True
        return self._deadline_ns


def _is_long(event: Input) -> bool:
    """True for one that is about many clients."""
    if isinstance(event, FrameReceived):
        return len(event.data) > _SHORT_FRAME_BYTES
    return isinstance(event, CountersRead) and len(event.counters) > _RUN_MIN
