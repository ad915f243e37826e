"""Routes that an earlier boot left for clients which are gone.

Whoever could tell of a client that had a route of ours may be gone: replicas that died, an IKE daemon that
lost its clients while we were away. So a while after a start, ours or the IKE daemon's, a gateway announces
the clients that it owns, and no others.
"""

from __future__ import annotations

from gossipsa.core.model.effects import DeleteUnusedRoutes
from gossipsa.core.model.outbox import Outbox

SETTLING_NS = 10_000_000_000
"""Longer than it takes until an IKE daemon has told of clients without a record: it rekeys them for that."""


class UnusedRoutes:
    """Has them deleted once after each start."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._due_ns: int | None = None

    def started(self, *, now_ns: int) -> None:
        """Clients need some time from here on to be found."""
        self._due_ns = now_ns + SETTLING_NS

    def tick(self, *, now_ns: int) -> None:
        if self._due_ns is not None and now_ns >= self._due_ns:
            self._due_ns = None
            self._outbox.do(DeleteUnusedRoutes())

    def next_deadline_ns(self) -> int | None:
        return self._due_ns
