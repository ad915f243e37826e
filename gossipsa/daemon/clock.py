"""The daemon's monotonic clock."""

import time

NS_PER_S = 1_000_000_000


def monotonic_ns() -> int:
    """Monotonic time in nanoseconds, which the core receives as `now_ns`."""
    return time.monotonic_ns()
