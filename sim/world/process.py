"""One instance of the gossipsa daemon: the real core, its input queue and its timer.

Inputs are handled in order. A paused process queues them, up to a limit, and handles them on resuming, before
its overdue timer, as the real run loop does. A slow process takes a fixed time for each input. Otherwise,
inputs that wait together are handled in one run of the core, except for datagrams.
"""

from collections import deque
from collections.abc import Callable, Sequence
from random import Random
from typing import Protocol

from gossipsa.core.model.effects import Effect
from gossipsa.core.model.inputs import DatagramReceived, Input, TimerDue
from gossipsa.identifiers import BootId
from gossipsa.status import ClientStatus, GatewayStatus
from sim.engine.virtual_clock import MICROSECOND_NS, Scheduled, VirtualClock
from sim.world.host_clock import HostClock

BACKLOG_MAX = 4096
_RUN_MAX = 16
_TIMER_LATENESS_NS = 500 * MICROSECOND_NS
"""A healthy host wakes a process this late at most."""


class Core(Protocol):
    """The part of `gossipsa.core.gateway.Gateway` that a driver uses."""

    def handle(self, event: Input, *, now_ns: int) -> tuple[Effect, ...]: ...

    def next_deadline_ns(self) -> int | None: ...

    def status(self, *, now_ns: int) -> GatewayStatus: ...

    def client_statuses(self) -> tuple[ClientStatus, ...]: ...


class Process:
    """A running daemon, until `kill`.

    Args:
        host_clock: the core's only source of time.
        carry_out: starts an effect. It must not call back into the process before it returns.
    """

    def __init__(
        self,
        core: Core,
        *,
        boot: BootId,
        clock: VirtualClock,
        host_clock: HostClock,
        random: Random,
        carry_out: Callable[[Effect], None],
    ) -> None:
        self.core = core
        self.boot = boot
        self.is_alive = True
        self.dropped = 0
        self.handling_ns = 0
        """The time that handling one input takes."""
        self.reads_datagrams_first = False
        """Let mesh datagrams overtake queued inputs, as in the daemon. Otherwise a backlog delays probes."""
        self._clock = clock
        self._host_clock = host_clock
        self._random = random
        self._carry_out = carry_out
        self._handle_all = vars(type(core)).get("handle_all")
        """None for a test's core that intercepts only `handle`."""
        self._paused = False
        self._backlog: deque[Input] = deque()
        self._free_ns = 0
        self._draining: Scheduled | None = None
        self._timer: Scheduled | None = None
        self._deadline_ns: int | None = None

    @property
    def is_running(self) -> bool:
        """Alive and not paused."""
        return self.is_alive and not self._paused

    @property
    def backlog(self) -> int:
        """The number of queued inputs."""
        return len(self._backlog)

    def feed(self, event: Input) -> None:
        """Pass an input to the core, or queue it if the process is paused or busy."""
        if not self.is_alive:
            return
        if not self._paused and not self._backlog and self._clock.now_ns >= self._free_ns:
            self._handle(event)
        elif len(self._backlog) < BACKLOG_MAX or not isinstance(event, DatagramReceived):
            is_first = self.reads_datagrams_first and isinstance(event, DatagramReceived)
            self._backlog.insert(0 if is_first else len(self._backlog), event)
            self._drain()
        else:
            self.dropped += 1

    def feed_all(self, events: Sequence[Input]) -> None:
        """Pass the results of one batch to the core."""
        self._backlog.extend(events)
        self._drain()

    def pause(self) -> None:
        """Stops scheduling the process."""
        self._paused = True

    def resume(self) -> None:
        """Resume the process."""
        self._paused = False
        self._drain()
        self.clock_changed()

    def clock_changed(self) -> None:
        """Reschedule the timer after the host's clock has jumped or changed its rate."""
        deadline_ns = self.core.next_deadline_ns()
        if self.is_running and deadline_ns is not None and deadline_ns <= self._host_clock.now_ns:
            self._wake()
        elif self.is_alive:
            self._deadline_ns = None
            self._arm()

    def kill(self) -> None:
        """End the process. Effects in progress are left unfinished."""
        self.is_alive = False
        for scheduled in (self._timer, self._draining):
            if scheduled is not None:
                scheduled.cancel()

    def status(self) -> GatewayStatus:
        return self.core.status(now_ns=self._host_clock.now_ns)

    def client_statuses(self) -> tuple[ClientStatus, ...]:
        return self.core.client_statuses()

    def _drain(self) -> None:
        while self._backlog and self.is_running:
            if self._clock.now_ns < self._free_ns:
                if self._draining is None:
                    self._draining = self._clock.at(self._free_ns, self._drain_on)
                return
            run = [self._backlog.popleft()]
            run_max = _RUN_MAX if self._handle_all and not self.handling_ns else 1
            while self._backlog and len(run) < run_max:
                if isinstance(run[0], DatagramReceived) or isinstance(self._backlog[0], DatagramReceived):
                    break
                run.append(self._backlog.popleft())
            self._handle(*run)

    def _drain_on(self) -> None:
        self._draining = None
        self._drain()

    def _handle(self, *run: Input) -> None:
        self._free_ns = self._clock.now_ns + self.handling_ns
        if len(run) > 1 and self._handle_all:
            effects = self._handle_all(self.core, run, now_ns=self._host_clock.now_ns)
        else:
            effects = self.core.handle(run[0], now_ns=self._host_clock.now_ns)
        for effect in effects:
            self._carry_out(effect)
        self._arm()

    def _arm(self) -> None:
        deadline_ns = self.core.next_deadline_ns()
        if deadline_ns == self._deadline_ns and self._timer is not None:
            return
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._deadline_ns = deadline_ns
        if deadline_ns is not None:
            late_ns = self._random.randrange(_TIMER_LATENESS_NS)
            self._timer = self._clock.at(self._host_clock.at_ns(deadline_ns) + late_ns, self._wake)

    def _wake(self) -> None:
        self._timer = None
        self._deadline_ns = None
        if not self.is_running:
            return
        if self._clock.now_ns < self._free_ns:
            self._timer = self._clock.at(self._free_ns, self._wake)
        else:
            self._handle(TimerDue())
