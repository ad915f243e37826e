"""No key is used beyond its hard lifetime, counted from its negotiation."""

from sim.checkers import Checker, Patience
from sim.engine.observations import EspAccepted, EspSent, EventReported, Observation
from sim.engine.virtual_clock import SECOND_NS
from sim.life.births import Births
from sim.timers.timed_daemon import timed
from sim.world.cluster import Cluster

_LATE_NS = 3 * SECOND_NS
"""charon and gossipsa count whole seconds."""
_REKEY_NS = 35 * SECOND_NS
"""A move may have delayed the rekey of an IKE_SA, so that request gets this long after an import."""
_RECLAIMS, _RECLAIM_NS = "handover-failed", 15 * SECOND_NS
"""The same goes for the end of a reclaim, until which the client may be at another gateway."""


class KeysExpire(Checker):
    """No ESP passes under a key that is older than `life_time`.

    No IKE daemon keeps an IKE_SA beyond `rekey_time` and `over_time`, except to await its DELETE's response.
    charon does not tell gossipsa its `over_time`, so for an imported IKE_SA that may be a rekey's response.
    The settings are those with which the SA was negotiated.
    """

    observes = (EspSent, EspAccepted, EventReported)

    def __init__(self, cluster: Cluster, ages: Births) -> None:
        super().__init__(cluster, Patience())
        self._ages = ages
        self._active_ns: dict[tuple[str, str], int] = {}
        """By gateway and client: since when its IKE daemon has served the client, and could end it."""

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, EventReported):
            for name, records in self.cluster.records().items() if observation.event == _RECLAIMS else ():
                if any(entry.client == observation.client for entry in records.values()):
                    self._active_ns[observation.gateway, name] = self.now_ns + _RECLAIM_NS
            return
        assert isinstance(observation, EspSent | EspAccepted)
        spi = observation.spi if isinstance(observation, EspSent) else int.from_bytes(observation.packet[:4])
        life_s = settings.child.life_time if (settings := self._ages.negotiated_with(spi)) else 0
        if life_s and self._ages.age_ns(spi) > life_s * SECOND_NS + _LATE_NS:
            raise self.violated(
                f"{observation.gateway} uses an ESP key of {observation.client} that is "
                f"{self._ages.age_ns(spi) // SECOND_NS} s old, with a life_time of {life_s} s"
            )

    def sample(self) -> None:
        before, self._active_ns = self._active_ns, {}
        for host in self.cluster.hosts.values():
            for known in host.ike_daemon or ():
                session, key = timed(known.session), (host.name, known.name)
                settings = self._ages.negotiated_with(spis := session.state.ike_sa.spis)
                if session.is_passive or session.is_deleting or settings is None or not settings.rekey_time:
                    continue
                self._active_ns[key] = before.get(key, self.now_ns)
                if session.is_asking and session.awaits_ike_rekey and not session.has_negotiated(spis):
                    self._active_ns[key] = self.now_ns
                    continue
                hard_s = settings.rekey_time + settings.over_time
                over_ns = self._ages.age_ns(spis) - hard_s * SECOND_NS
                allowed_ns = _REKEY_NS if session.is_asking else _LATE_NS
                if over_ns > _LATE_NS and self.now_ns - self._active_ns[key] > allowed_ns:
                    raise self.violated(
                        f"{host.name} keeps an IKE_SA of {known.name} beyond its hard lifetime of {hard_s} s"
                    )
