"""A served client stays served: cleaning up its old records or other connections does not disturb it."""

from gossipsa.status import ClientStatus
from sim.checkers.checker import Checker, Patience
from sim.checkers.servability import able_gateways
from sim.engine.observations import Observation, SentUnsealed
from sim.engine.virtual_clock import SECOND_NS
from sim.world.client import Client
from sim.world.cluster import Cluster
from sim.world.network import Weather

_OUTAGE_MAX_NS = 3 * SECOND_NS
_PASSED_NS = SECOND_NS // 5
"""A drain has passed its address on within this time."""


class OutagesAreShort(Checker):
    """Once a client is served on a healthy network, it has no outage longer than 3 s.

    ClientsAreServed covers the time from the last fault until the client is first served again.
    """

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._servable_since_ns: dict[str, int] = {}
        """Clients that were served since the last fault, and are not now."""
        # An outage shows only when the next packet is due.
        self._silence_ns = max(SECOND_NS, 2 * cluster.settings.packet_interval_ns)

    def sample(self) -> None:
        if self.cluster.network.cuts or self.cluster.network.weather != Weather():
            self._servable_since_ns.clear()
            return
        records: dict[str, dict[str, ClientStatus]] | None = None
        for client in self.cluster.clients.values():
            served_ns = client.served_ns
            if (
                client.is_dismissed
                or served_ns <= self.cluster.disturbed_ns
                or self.now_ns - served_ns <= self._silence_ns
                or self._has_met_hung_daemon(client)
            ):
                self._servable_since_ns.pop(client.name, None)
                continue
            if records is None:
                records = self.cluster.records()
            if not able_gateways(self.cluster, client, records[client.name]):
                self._servable_since_ns.pop(client.name, None)
                continue
            since_ns = self._servable_since_ns.setdefault(client.name, self.now_ns - SECOND_NS)
            if self.now_ns - since_ns > _OUTAGE_MAX_NS:
                self.object_for(
                    client.name,
                    f"{client.name} lost service again for {(self.now_ns - served_ns) / SECOND_NS:.1f} s",
                )

    def _has_met_hung_daemon(self, client: Client) -> bool:
        """True if a planned move has taken the client's address to a fault that no gateway could notice
        yet."""
        host = self.cluster.gateway_of(client)
        is_hung = host.ike_daemon is not None and host.ike_daemon.is_stalled
        return is_hung and client.served_ns <= self.cluster.disturbed_ns + _PASSED_NS


class NothingLeavesUnsealed(Checker):
    """A gateway whose IKE daemon has a client never sends that client's traffic unencrypted."""

    observes = (SentUnsealed,)

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, SentUnsealed):
            raise self.violated(f"{observation.gateway} sent a packet for {observation.client} unencrypted")
