"""The virtual clock. Events run in order of time, and then in the order of scheduling."""

from collections.abc import Callable
from heapq import heappop, heappush

import msgspec

MICROSECOND_NS = 1_000
MILLISECOND_NS = 1_000_000
SECOND_NS = 1_000_000_000

Action = Callable[[], None]


class Scheduled(msgspec.Struct):
    """A scheduled event that can be cancelled."""

    action: Action | None

    def cancel(self) -> None:
        """The action never runs; nothing happens if it ran already."""
        self.action = None


class VirtualClock:
    """The virtual time and its event queue. It starts at one second, since zero may be read as "never"."""

    def __init__(self) -> None:
        self.now_ns = SECOND_NS
        self.steps = 0
        self._sequence = 0
        self._queue: list[tuple[int, int, Scheduled]] = []

    def at(self, at_ns: int, action: Action) -> Scheduled:
        """Schedules `action`; a time in the past means now, after what is already due now."""
        scheduled = Scheduled(action)
        heappush(self._queue, (max(at_ns, self.now_ns), self._sequence, scheduled))
        self._sequence += 1
        return scheduled

    def after(self, delay_ns: int, action: Action) -> Scheduled:
        """Schedules `action` that much later."""
        return self.at(self.now_ns + delay_ns, action)

    def every(self, interval_ns: int, action: Action, *, first_ns: int | None = None) -> None:
        """Runs `action` at a fixed interval for ever, first after `first_ns` (one interval if None)."""

        def tick() -> None:
            action()
            self.after(interval_ns, tick)

        self.after(interval_ns if first_ns is None else first_ns, tick)

    def run_until(self, end_ns: int) -> None:
        """Run all events up to and including `end_ns`, and advance the clock to that time."""
        queue = self._queue
        while queue and queue[0][0] <= end_ns:
            self.now_ns, _, scheduled = heappop(queue)
            action = scheduled.action
            if action is not None:
                action()
                self.steps += 1
        self.now_ns = max(self.now_ns, end_ns)
