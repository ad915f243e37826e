"""A host's monotonic clock, derived from the virtual time.

It starts at any value, can drift and jump forward, and stops while the host is suspended. It never goes back.
"""

from sim.engine.virtual_clock import VirtualClock

_MILLION = 1_000_000


class HostClock:
    """The clock of one host, from one boot.

    Args:
        uptime_ns: its initial reading.
    """

    def __init__(self, clock: VirtualClock, *, uptime_ns: int) -> None:
        self._clock = clock
        self._since_ns = clock.now_ns
        self._shown_ns = uptime_ns
        self._drift_ppm = 0
        self._stands = False

    @property
    def now_ns(self) -> int:
        if self._stands:
            return self._shown_ns
        virtual_ns = self._clock.now_ns - self._since_ns
        if self._drift_ppm:
            virtual_ns += virtual_ns * self._drift_ppm // _MILLION
        return self._shown_ns + virtual_ns

    def at_ns(self, shown_ns: int) -> int:
        """Return the virtual time at which the clock will read `shown_ns`; now if it already has."""
        missing_ns = max(0, shown_ns - self._shown_ns)
        at_ns = self._since_ns - -missing_ns * _MILLION // (_MILLION + self._drift_ppm)
        return max(at_ns, self._clock.now_ns)

    def drift(self, ppm: int) -> None:
        """Run fast by `ppm` from now on, or slow if it is negative."""
        self._settle()
        self._drift_ppm = ppm

    def jump(self, forward_ns: int) -> None:
        """Jump forward, as after a snapshot or stolen CPU time."""
        self._settle()
        self._shown_ns += forward_ns

    def stand(self) -> None:
        """Stop the clock, as in a suspended machine."""
        self._settle()
        self._stands = True

    def resume(self) -> None:
        self._settle()
        self._stands = False

    def _settle(self) -> None:
        self._shown_ns = self.now_ns
        self._since_ns = self._clock.now_ns
