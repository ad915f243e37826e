"""Reports, on the owner, when clients become unprotected and when they are protected again.

One cause, such as a renamed connection, can affect thousands of clients, whose verdicts arrive from the
replicas one by one. Changes are therefore collected, and reported as one event per reason.
"""

from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.identifiers import ClientId

_QUIET_NS = 1_000_000_000
"""Changes are reported once there has been no further change for this long."""
_GATHER_NS = 10_000_000_000
"""The longest time for which changes are collected."""


class EligibilityReports(FailoverComponent):
    """Turns changes of the replicator's `unprotected` set into events."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._begun_ns: int | None = None
        """When the oldest unreported change happened."""
        self._changes = 0
        self._changed_ns = 0

    def finish(self, *, now_ns: int) -> None:
        """At the end of a run of the core, report the collected changes if they are due."""
        unprotected = self._replicator.unprotected
        if not unprotected.has_news:
            self._begun_ns = None
            return
        if self._begun_ns is None:
            self._begun_ns = now_ns
        if unprotected.changes != self._changes:
            self._changes, self._changed_ns = unprotected.changes, now_ns
        due_ns = self.next_deadline_ns()
        if due_ns is not None and now_ns >= due_ns:
            self._tell()

    def next_deadline_ns(self) -> int | None:
        if self._begun_ns is None:
            return None
        return min(self._changed_ns + _QUIET_NS, self._begun_ns + _GATHER_NS)

    def _tell(self) -> None:
        self._begun_ns = None
        stuck, protected = self._replicator.unprotected.take_news()
        for obstacle, clients in stuck.items():
            self._outbox.report(
                "clients-immovable",
                client=clients[0] if len(clients) == 1 else None,
                detail=f"clients {obstacle.summary}; {self._example(obstacle, clients)}",
                count=len(clients),
            )
        if protected:
            client = protected[0] if len(protected) == 1 else None
            self._outbox.report("clients-movable", client=client, count=len(protected))

    def _example(self, obstacle: IneligibleReason, clients: list[ClientId]) -> str:
        """The replicas' reasons for refusing the first of these clients."""
        owned = self._replicator.get(clients[0])
        assert owned is not None
        gateways: dict[str, list[str]] = {}
        for replica, reason in sorted(owned.refusals.items()):
            gateways.setdefault(reason, []).append(replica.gateway)
        return "; ".join(f"{', '.join(names)}: {reason}" for reason, names in gateways.items())
