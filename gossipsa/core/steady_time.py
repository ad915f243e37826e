"""A monotonic time, derived from a clock that might step backwards.

If the clock stepped back by hours, all deadlines would be hours away, and the core would do nothing.
"""


class SteadyTime:
    """Continues from the last value when the clock steps back. A step forward is accepted."""

    def __init__(self) -> None:
        self._offset_ns = 0
        self._latest_ns: int | None = None

    def read(self, clock_ns: int) -> int:
        """Convert the latest clock reading to steady time."""
        steady_ns = clock_ns + self._offset_ns
        if self._latest_ns is not None and steady_ns < self._latest_ns:
            self._offset_ns += self._latest_ns - steady_ns
            steady_ns = self._latest_ns
        self._latest_ns = steady_ns
        return steady_ns

    def on_clock(self, steady_ns: int) -> int:
        """Convert steady time to the driver's clock."""
        return steady_ns - self._offset_ns
