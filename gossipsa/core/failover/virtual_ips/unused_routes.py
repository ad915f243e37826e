"""Deletes the routes that a previous instance left for clients that no longer exist.

There may be no trace of such a client: its replicas may have died, and the IKE daemon may have lost it while
gossipsa was down. So some time after gossipsa or the IKE daemon starts, all our routes are deleted except
those of the clients that we own.
"""

from gossipsa.core.model.effects import DeleteUnusedRoutes
from gossipsa.core.model.outbox import Outbox

SETTLING_NS = 10_000_000_000
"""Longer than the IKE daemon needs to report clients without a record, which it must rekey first."""


class UnusedRoutes:
    """Requests the cleanup once after each start."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._due_ns: int | None = None

    def started(self, *, now_ns: int) -> None:
        """Schedule the cleanup, leaving time for the existing clients to be adopted."""
        self._due_ns = now_ns + SETTLING_NS

    def tick(self, *, now_ns: int) -> None:
        if self._due_ns is not None and now_ns >= self._due_ns:
            self._due_ns = None
            self._outbox.do(DeleteUnusedRoutes())

    def next_deadline_ns(self) -> int | None:
        return self._due_ns
