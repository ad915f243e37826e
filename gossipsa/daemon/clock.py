"""The daemon's clocks."""

import time

from gossipsa.identifiers import UNIX_MS_MAX

NS_PER_S = 1_000_000_000


def monotonic_ns() -> int:
    """Monotonic time in nanoseconds, which the core receives as `now_ns`."""
    return time.monotonic_ns()


def unix_ms() -> int:
    """The date, for the times of sessions. It can jump, so nothing may be timed with it."""
    return min(max(time.time_ns() // 1_000_000, 0), UNIX_MS_MAX)  # noqa: TID251
