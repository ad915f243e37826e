"""Only the owner and k replicas keep a client's keys."""

from gossipsa.status import ClientStatus
from sim.checkers.checker import Checker, Patience
from sim.engine.virtual_clock import SECOND_NS
from sim.world.cluster import Cluster

_IN_TRANSIT_NS = 3 * SECOND_NS
"""A replaced replica is told to drop its copy once its successor has acknowledged."""
_ROUTED_HOLDS = 24


class KeyHoldersAreFew(Checker):
    """In a settled mesh, only the owner, its k replicas and a failback target have a client's record.

    Other gateways may keep it briefly, until they are told to drop it. A record without an owner may be kept
    for up to `hold_ns`, while the takeover is retried or its gateway restarts. Routed addresses keep a
    sleeper's record longer.
    """

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._since_ns: dict[str, int] = {}
        """By client: since when its record has had surplus holders. Reset by every fault."""
        self._disturbed_ns = 0

    def sample(self) -> None:
        if self.undisturbed_for(self.patience.settled_ns) and not self.cluster.network.cuts:
            self._check()

    def settle(self) -> None:
        self._check()

    def _check(self) -> None:
        if self._disturbed_ns != self.cluster.disturbed_ns:
            self._disturbed_ns = self.cluster.disturbed_ns
            self._since_ns.clear()
        statuses = self.cluster.client_statuses()
        held: dict[str, dict[str, ClientStatus]] = {}
        for gateway, entries in statuses.items():
            for entry in entries:
                held.setdefault(entry.client, {})[gateway] = entry
        allowed_ns = {client: self._allowed_ns(records, set(statuses)) for client, records in held.items()}
        self._since_ns = {
            client: self._since_ns.get(client, self.now_ns)
            for client, longest_ns in allowed_ns.items()
            if longest_ns is not None
        }
        for client, since_ns in self._since_ns.items():
            if self.now_ns - since_ns > (allowed_ns[client] or 0):
                raise self.violated(f"{', '.join(held[client])} hold the record of {client[:8]}")

    def _allowed_ns(self, records: dict[str, ClientStatus], running: set[str]) -> int | None:
        """Return how long these gateways may keep the record; None for as long as the client exists."""
        settings = self.cluster.settings
        holders_max = settings.replication.replicas + 1 + bool(settings.takeover.return_after_ns)
        owners = [gateway for gateway, entry in records.items() if entry.role == "owner"]
        if owners:
            named = {owners[-1], *records[owners[-1]].replicas}
            return None if len(records) <= holders_max and named.issuperset(records) else _IN_TRANSIT_NS
        is_awaited = all(entry.role != "replica" or entry.owner not in running for entry in records.values())
        is_routed = not settings.forwards_early and bool(self.cluster.address_holders())
        hold_ns = settings.takeover.hold_ns * (_ROUTED_HOLDS if is_routed else 1)
        return _IN_TRANSIT_NS + (hold_ns if is_awaited else 0)
