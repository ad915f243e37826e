"""Without a fault, gossipsa leaves clients and their copies alone."""

from sim.checkers.checker import Checker, Patience
from sim.world.cluster import Cluster


class DayIsQuiet(Checker):
    """No copy moves and no client gets a request. For a settled mesh that meets only jitter and light
    loss."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, Patience())
        self._replicas: dict[str, frozenset[str]] = {}

    def sample(self) -> None:
        for name, by_gateway in self.cluster.records().items():
            if self._replicas.setdefault(name, frozenset(by_gateway)) != by_gateway.keys():
                raise self.violated(f"the copies of {name} have moved")
            if self.cluster.clients[name].session.state.ike_sa.message_id_responder:
                raise self.violated(f"{name} has got a request")
