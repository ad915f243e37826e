"""At the owner: tells when clients cease to be movable, and when they are movable again.

A connection that is renamed concerns thousands of clients, and the replicas find out about one after the
other: what belongs together is one event.
"""

from __future__ import annotations

from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.identifiers import ClientId

_CALM_NS = 1_000_000_000
"""News are told once there were no more for so long."""
_GATHER_NS = 10_000_000_000
"""They wait no longer than that."""


class EligibilityReports(FailoverComponent):
    """Watches the replicator's `immovable`."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._begun_ns: int | None = None
        """Since when there are news that were not told."""
        self._changes = 0
        self._changed_ns = 0

    def finish(self, *, now_ns: int) -> None:
        """Ends a run of the core."""
        immovable = self._replicator.immovable
        if not immovable.has_news:
            self._begun_ns = None
            return
        if self._begun_ns is None:
            self._begun_ns = now_ns
        if immovable.changes != self._changes:
            self._changes, self._changed_ns = immovable.changes, now_ns
        due_ns = self.next_deadline_ns()
        if due_ns is not None and now_ns >= due_ns:
            self._tell()

    def next_deadline_ns(self) -> int | None:
        if self._begun_ns is None:
            return None
        return min(self._changed_ns + _CALM_NS, self._begun_ns + _GATHER_NS)

    def _tell(self) -> None:
        self._begun_ns = None
        stuck, movable = self._replicator.immovable.take_news()
        for obstacle, clients in stuck.items():
            self._outbox.report(
                "clients-immovable",
                client=clients[0] if len(clients) == 1 else None,
                detail=f"clients {obstacle.summary}; {self._example(obstacle, clients)}",
                count=len(clients),
            )
        if movable:
            client = movable[0] if len(movable) == 1 else None
            self._outbox.report("clients-movable", client=client, count=len(movable))

    def _example(self, obstacle: IneligibleReason, clients: list[ClientId]) -> str:
        """What the gateways say of the first of them."""
        owned = self._replicator.get(clients[0])
        assert owned is not None
        gateways: dict[str, list[str]] = {}
        for holder, reason in sorted(owned.refusals.items()):
            gateways.setdefault(reason, []).append(holder.gateway)
        return "; ".join(f"{', '.join(names)}: {reason}" for reason, names in gateways.items())
