"""The date for validity checks. The wall clock is read only once, so that clock steps have no effect."""

from gossipsa.wire.trust import CLOCK_TOLERANCE_S

_NS_PER_S = 1_000_000_000


class Calendar:
    """Unix time, read at startup and then advanced by the monotonic clock.

    The start time is clamped to the validity period of our own mesh identity. A host without a clock battery
    that boots in 1970 can then still validate the identities of other gateways.

    Args:
        unix_s: the host's wall clock.
        earliest_s, latest_s: the validity period of our own mesh identity.
    """

    def __init__(self, unix_s: int, *, earliest_s: int, latest_s: int) -> None:
        self._unix_s = unix_s
        self._start_s = min(max(unix_s, earliest_s), latest_s)
        self.is_implausible = not earliest_s - CLOCK_TOLERANCE_S <= unix_s <= latest_s
        """True if the host's clock is outside the validity period of our mesh identity."""
        self._started_ns: int | None = None
        self._now_ns = 0

    def advance(self, now_ns: int) -> None:
        """Advance to this monotonic time. The first call sets the starting point."""
        if self._started_ns is None:
            self._started_ns = now_ns
        self._now_ns = max(now_ns, self._started_ns)

    def renew(self, *, earliest_s: int, latest_s: int) -> None:
        """Clamp the date to a renewed identity's validity period. Its issue time cannot be in the future."""
        elapsed_s = self.now_s - self._start_s
        self._start_s = min(max(self._unix_s, earliest_s - elapsed_s), latest_s)
        unix_s = self._unix_s + elapsed_s
        self.is_implausible = not earliest_s - CLOCK_TOLERANCE_S <= unix_s <= latest_s

    @property
    def now_s(self) -> int:
        """The current time in Unix seconds."""
        return self._start_s + (self._now_ns - (self._started_ns or 0)) // _NS_PER_S
