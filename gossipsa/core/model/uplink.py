"""Whether the uplink works: the links over which clients reach this gateway.

To a gateway whose cable is pulled, all other gateways look dead. Their silence therefore counts only for a
period in which the driver has shown the uplink to work, and the gateway takes nothing over otherwise.
"""

FAILURES_FOR_DOWN = 2
"""A link is down after this many failed checks in a row."""
_SETTLING_NS = 1_500_000_000
"""After a link returns, the kernel may hold packets for a second until it repeats its ARP requests."""


class Uplink:
    """The recent results of the driver's checks. Without any, the uplink counts as working."""

    def __init__(self) -> None:
        self._failures = 0
        self._passed_ns: int | None = None
        self._steady_ns: int | None = None
        """The start of the current period without a failure; None if the link has never failed."""
        self._returned_ns: int | None = None

    @property
    def is_down(self) -> bool:
        return self._failures >= FAILURES_FOR_DOWN

    def was_down(self, *, since_ns: int) -> bool:
        return self.is_down or (self._returned_ns is not None and self._returned_ns > since_ns)

    def checked(self, *, works: bool, now_ns: int, has_bounced: bool = False) -> None:
        if has_bounced:
            self._steady_ns = now_ns + _SETTLING_NS
        if not works:
            self._failures += 1
            return
        if self.is_down:
            self._returned_ns = now_ns
        if self._failures:
            steady_ns = now_ns + (_SETTLING_NS if self.is_down else 0)
            self._steady_ns = max(steady_ns, self._steady_ns or steady_ns)
        self._failures, self._passed_ns = 0, now_ns

    def has_worked(self, *, since_ns: int, for_ns: int, now_ns: int) -> bool:
        """True if the uplink has worked for the last `for_ns`, counting from `since_ns` at the earliest.

        A check must have passed in that period: an earlier one may precede the failure of the link.
        """
        if self._steady_ns is not None:
            since_ns = max(since_ns, self._steady_ns)
        is_shown = self._passed_ns is None or self._passed_ns >= since_ns
        return is_shown and not self._failures and now_ns - since_ns >= for_ns
