"""The true ages of all SAs of a cluster, whichever gateways have had them since."""

from gossipsa.ipsec.security_association import IkeSpis
from sim.checkers import Checker, Patience
from sim.engine.observations import Milestone, MilestoneReached, Observation
from sim.world.cluster import Cluster


class Births(Checker):
    """Notes when each side negotiated each SA. It checks nothing."""

    observes = (MilestoneReached,)

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, Patience())
        self._born_ns: dict[tuple[bool, IkeSpis | int], int] = {}

    def observe(self, observation: Observation) -> None:
        assert isinstance(observation, MilestoneReached)
        if observation.milestone in (Milestone.IKE_NEGOTIATED, Milestone.SA_NEGOTIATED):
            is_own = observation.node == observation.client
            self._born_ns.setdefault((is_own, observation.spi or observation.ike_spis), self.now_ns)

    def age_ns(self, sa: IkeSpis | int, *, at_client: bool = False) -> int:
        """Return the age of an IKE_SA or an ESP SA at one side, or else at the other; 0 if it is unknown."""
        born_ns = self._born_ns.get((at_client, sa)) or self._born_ns.get((not at_client, sa))
        return self.now_ns - born_ns if born_ns else 0
