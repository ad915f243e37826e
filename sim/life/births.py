"""The true ages of all SAs of a cluster, whichever gateways have had them since."""

from gossipsa.core.model.dates import spi_of
from gossipsa.ipsec.security_association import IkeSpis
from sim.checkers import Checker, Patience
from sim.engine.observations import Milestone, MilestoneReached, Observation
from sim.timers.lifetimes import Lifetimes
from sim.timers.timed_daemon import timed
from sim.world.cluster import Cluster


class Births(Checker):
    """Notes when each side negotiated each SA, and which settings the gateways gave it. It checks nothing."""

    observes = (MilestoneReached,)

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster, Patience())
        self._born_ns: dict[tuple[bool, IkeSpis | int], int] = {}
        self._settings: dict[IkeSpis | int, dict[int, Lifetimes]] = {}
        """By when a gateway started timers with them: at the negotiation, and at each import."""

    def observe(self, observation: Observation) -> None:
        assert isinstance(observation, MilestoneReached)
        if observation.milestone in (Milestone.IKE_NEGOTIATED, Milestone.SA_NEGOTIATED):
            is_own = observation.node == observation.client
            self._born_ns.setdefault((is_own, observation.spi or observation.ike_spis), self.now_ns)

    def sample(self) -> None:
        for known in (each for host in self.cluster.hosts.values() for each in host.ike_daemon or ()):
            session, state = timed(known.session), known.state
            named: list[tuple[IkeSpis | int, int]] = [(state.ike_sa.spis, spi_of(state.ike_sa))]
            named += (
                (spi, it.outbound_spi) for it in state.children for spi in (it.inbound_spi, it.outbound_spi)
            )
            for sa, spi in named:
                if (listed := session.listed.get(spi)) is not None:
                    self._settings.setdefault(sa, {})[listed.at_ns] = session.lifetimes

    def negotiated_with(self, sa: IkeSpis | int) -> Lifetimes | None:
        """Return the gateway's settings for an SA; None in its first moment."""
        return next(iter(self._settings.get(sa, {}).values()), None)

    def imports(self, sa: IkeSpis | int) -> list[tuple[int, Lifetimes]]:
        """Return how long ago each gateway has imported an SA with other settings, and those."""
        first, found = self.negotiated_with(sa), self._settings.get(sa, {})
        return [(self.now_ns - at_ns, each) for at_ns, each in found.items() if each != first]

    def age_ns(self, sa: IkeSpis | int, *, at_client: bool = False) -> int:
        """Return the age of an IKE_SA or an ESP SA at one side, or else at the other; 0 if it is unknown."""
        born_ns = self._born_ns.get((at_client, sa)) or self._born_ns.get((not at_client, sa))
        return self.now_ns - born_ns if born_ns else 0
