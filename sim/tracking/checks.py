"""The two checks that every simulated gateway tracks, and the faults that make them fail."""

from collections import Counter
from collections.abc import Callable
from random import Random
from typing import NamedTuple

from gossipsa.core.model.inputs import TrackResult, TrackResults
from sim.engine.virtual_clock import MILLISECOND_NS, VirtualClock


class Timing(NamedTuple):
    """How fast a check is."""

    notice_max_ns: int
    """The longest time from a change to the result that shows it."""
    down_delay_ns: int
    up_delay_ns: int


CHECKS = {
    "link": Timing(20 * MILLISECOND_NS, 250 * MILLISECOND_NS, 2_000 * MILLISECOND_NS),
    "ping": Timing(500 * MILLISECOND_NS, 1_250 * MILLISECOND_NS, 3_000 * MILLISECOND_NS),
}
"""As the daemon reports them with `interval_ms = 500` and `up_delay_ms = 2000`."""


class TrackedChecks:
    """What is broken at one host, and what its daemon has noticed so far.

    Args:
        tell: passes results to the host's daemon, if one is running.
    """

    def __init__(self, clock: VirtualClock, random: Random, tell: Callable[[TrackResults], None]) -> None:
        self._clock = clock
        self._random = random
        self._tell = tell
        self._faults: Counter[str] = Counter()
        self._noticed: set[str] = set()

    @property
    def broken(self) -> list[str]:
        """The checks that would fail if they ran now."""
        return [name for name in CHECKS if self._faults[name]]

    def change(self, name: str, *, is_broken: bool) -> None:
        """Start or end a fault. Faults of one check may overlap."""
        self._faults[name] += 1 if is_broken else -1
        self._run_soon(name)

    def start(self) -> None:
        """A new daemon reports every check as failing until that check has run."""
        self._noticed = set(CHECKS)
        self._report()
        for name in CHECKS:
            self._run_soon(name)

    def _run_soon(self, name: str) -> None:
        def run() -> None:
            (self._noticed.add if self._faults[name] else self._noticed.discard)(name)
            self._report()

        self._clock.after(self._random.randrange(CHECKS[name].notice_max_ns), run)

    def _report(self) -> None:
        results = tuple(
            TrackResult(
                name=name,
                problem="is broken" if name in self._noticed else "",
                down_delay_ns=timing.down_delay_ns,
                up_delay_ns=timing.up_delay_ns,
            )
            for name, timing in CHECKS.items()
        )
        self._tell(TrackResults(results=results))
