"""Availability: every client that can be served is served."""

from gossipsa.status import ClientStatus
from sim.checkers.checker import Checker, Patience
from sim.checkers.servability import able_gateways
from sim.engine.virtual_clock import SECOND_NS
from sim.world.cluster import Cluster


class ClientsAreServed(Checker):
    """A client that a running gateway can serve has traffic in both directions within the time limit.

    Its own gateway can serve it if that is up and reaches it. If that gateway is dead, any running gateway
    can that has a record and reaches the client. A record older than the client's last rekey does not count:
    the owner died before it had updated its replicas, or before its response reached the client.
    """

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._servable_since_ns: dict[str, int] = {}
        # An outage shows only when the next packet is due.
        self._silence_ns = max(SECOND_NS, 2 * cluster.settings.packet_interval_ns)

    def settle(self) -> None:
        for name, since_ns in self._servable_since_ns.items():
            self.object_for(
                name, f"{name} has been without service for {(self.now_ns - since_ns) / SECOND_NS:.1f} s"
            )

    def sample(self) -> None:
        bound_ns = self.patience.served_again_ns
        records: dict[str, dict[str, ClientStatus]] | None = None
        for client in self.cluster.clients.values():
            served_ns = client.served_ns
            if self.now_ns - served_ns <= self._silence_ns:
                self._servable_since_ns.pop(client.name, None)
                continue
            if records is None:
                records = self.cluster.records()
            able = able_gateways(self.cluster, client, records[client.name])
            if not able:
                self._servable_since_ns.pop(client.name, None)
                continue
            since_ns = self._servable_since_ns.setdefault(client.name, self.now_ns)
            since_ns = max(since_ns, self.cluster.disturbed_ns)
            if self.now_ns - since_ns < bound_ns:
                continue
            self.object_for(
                client.name,
                f"{client.name} has had no service for {(self.now_ns - served_ns) / SECOND_NS:.1f} s, though "
                f"{', '.join(able)} could serve it",
            )
