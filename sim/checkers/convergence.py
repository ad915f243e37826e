"""Convergence: in the end all gateways agree, and every client is protected again."""

from gossipsa.status import ClientStatus
from sim.checkers.checker import Checker, Patience
from sim.checkers.servability import able_gateways, can_be_owned
from sim.engine.virtual_clock import SECOND_NS
from sim.world.cluster import Cluster

_RECENT_NS = 3 * SECOND_NS
"""Records change constantly, so it is enough that all copies were current this recently."""
_SAMPLES_APART_NS = SECOND_NS // 2


class Convergence(Checker):
    """After all repairs, all gateways see each other and every client has k acknowledged copies.

    Each client's only owner is the gateway that it talks to.
    """

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._sampled_ns = 0
        self._copied_ns: dict[str, int] = {}

    def sample(self) -> None:
        if self.now_ns - self._sampled_ns < _SAMPLES_APART_NS:
            return
        self._sampled_ns = self.now_ns
        copies = self._copies()
        for client, records in self.cluster.records().items():
            if any(self._is_copied(entry, records, copies) for entry in records.values()):
                self._copied_ns[client] = self.now_ns

    def settle(self) -> None:
        statuses = self.cluster.statuses()
        names = set(statuses)
        for name, status in statuses.items():
            alive = {member.name for member in status.members if member.state == "alive"} | {name}
            if alive != names:
                raise self.violated(f"{name} sees {', '.join(sorted(alive))} alive")
        records = self.cluster.records()
        for client in self.cluster.clients.values():
            owners = [name for name, entry in records[client.name].items() if entry.role == "owner"]
            gateway = self.cluster.gateway_of(client).name
            able = able_gateways(self.cluster, client, records[client.name])
            if self.patience.may_lose_clients and not (
                able and can_be_owned(self.cluster, client, records[client.name])
            ):
                continue
            if owners != [gateway]:
                self.object_for(
                    client.name, f"{client.name} talks to {gateway}; its owner is {owners or 'no gateway'}"
                )
            elif self.now_ns - self._copied_ns.get(client.name, 0) > _RECENT_NS:
                acknowledged = records[client.name][gateway].acknowledged
                raise self.violated(f"{client.name} has only {acknowledged} acknowledged copies")

    @staticmethod
    def _is_copied(owned: ClientStatus, records: dict[str, ClientStatus], copies: int) -> bool:
        """Return whether this is an owner's record of which `copies` replicas have the current state."""
        if owned.role != "owner" or owned.acknowledged < copies:
            return False
        same = [
            entry
            for name, entry in records.items()
            if name in owned.replicas
            and (entry.epoch, entry.ike_spis, entry.inbound_spis)
            == (owned.epoch, owned.ike_spis, owned.inbound_spis)
        ]
        return len(same) >= copies

    def _copies(self) -> int:
        return min(self.cluster.settings.replication.replicas, len(self.cluster.running()) - 1)
