"""Gives each twin the random draws of its client.

Whether a sleeper keeps its session depends on when a rekey or a liveness check happens to fall. A new owner
cannot know the former owner's draw, and the rekey after a failover starts a new cycle. A twin with draws of
its own would then often survive by luck. So the twin's timers have no random part, and the twin

- acts earlier if its client's timer fires at an age that charon could have drawn, and
- rekeys whenever its client has got new keys.

Latencies are draws too. If a rekey by charon's own timer crosses the client's request, so does the twin's.

A request that charon could not have made at that age is not repeated, and neither is the end of an IKE_SA.
The age counts from the negotiation, with the settings of that time. It also counts from an import if the
operator had changed the settings, because the new owner's charon then applies them.
"""

from collections.abc import Callable, Mapping
from functools import partial

from gossipsa.ipsec.security_association import IkeSpis
from sim.checkers import Checker, Patience
from sim.engine.observations import ClientConnected, Milestone, MilestoneReached, Observation
from sim.engine.virtual_clock import SECOND_NS
from sim.life.births import Births
from sim.life.device import Device
from sim.timers.lifetimes import Lifetimes
from sim.timers.timed_daemon import timed
from sim.timers.timed_session import TimedSession
from sim.world.cluster import Cluster
from sim.world.habits import Quirk

_ROUNDING_NS = 2 * SECOND_NS
"""charon counts whole seconds, and exchanges take time."""
_CROSSING_NS = SECOND_NS // 20
"""A round trip, so that neither a loss nor a move has delayed the client's request."""
_SETTLED_NS = SECOND_NS // 2
"""The twin has by then completed an exchange that it began together with its client."""


class SharedDraws(Checker):
    """Watches the mesh, and steers the twins. It checks nothing."""

    observes = (ClientConnected, MilestoneReached)

    def __init__(self, cluster: Cluster, devices: Mapping[str, Device], ages: Births, twins: Births) -> None:
        super().__init__(cluster, Patience())
        self._devices, self._ages, self._twin_ages = devices, ages, twins

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, ClientConnected):
            self._devices[observation.client].connected()
        elif isinstance(observation, MilestoneReached):
            device = self._devices[observation.client]
            if not device.has_connected or device.twin.is_dismissed:
                return
            if observation.milestone not in (Milestone.IKE_NEGOTIATED, Milestone.SA_NEGOTIATED):
                self._repeat(device, observation)
            elif observation.node == device.name:
                self.cluster.clock.after(_SETTLED_NS, partial(self._catch_up, device, not observation.spi))

    def sample(self) -> None:
        for device in self._devices.values():
            if device.has_connected:
                device.follow_settings()

    def _repeat(self, device: Device, reached: MilestoneReached) -> None:
        at_client = reached.node == device.name
        if (twin := timed(device.twin.session) if at_client else _gateway_side(device)) is None:
            return
        sa = reached.spi or reached.ike_spis
        own = self.cluster.settings.own_lifetimes[device.name]
        settings = own if at_client else self._ages.negotiated_with(sa) or device.settings[-1]
        timers = [(self._ages.age_ns(sa, at_client=at_client), settings)]
        timers += () if at_client else self._ages.imports(sa)

        def is_due(window: Callable[[Lifetimes], tuple[int, int]]) -> bool:
            return any(_is_within(age_ns, *window(each)) for age_ns, each in timers)

        is_crossed = not at_client and self._is_crossed(device, reached)
        children = twin.state.children[-1:]
        child = next((it for it in children if is_crossed or self._is_old(it.inbound_spi)), None)
        if is_crossed and not device.twin.session.is_asking:
            device.twin.session.check_peer()
        match reached.milestone:
            case Milestone.DPD:
                twin.check_peer()
            case Milestone.IKE_REKEY if is_due(lambda it: (it.rekey_time, it.rand_time)):
                if self._is_old(twin.state.ike_sa.spis) and not twin.is_rekeying_ike_sa:
                    twin.rekey_ike()
                    twin.end_after_over_time()
            case Milestone.CHILD_REKEY if child and is_due(
                lambda it: (it.child.rekey_time, it.child.rand_time)
            ):
                twin.rekey_child(child.outbound_spi)
            case Milestone.CHILD_EXPIRY if child and is_due(lambda it: (it.child.life_time, 0)):
                twin.expire_child(child.outbound_spi)
            case Milestone.INACTIVITY if child:
                twin.delete_child(child.outbound_spi)

    def _is_crossed(self, device: Device, reached: MilestoneReached) -> bool:
        """True for charon's own rekey at its usual age, if it meets a request of Android."""
        sa = reached.spi or reached.ike_spis
        lifetimes = self._ages.negotiated_with(sa) or device.settings[-1]
        times = lifetimes.child if reached.spi else lifetimes
        is_rekey = reached.milestone in (Milestone.IKE_REKEY, Milestone.CHILD_REKEY)
        session, known = timed(device.client.session), self.cluster.gateway_side(device.client)
        if not is_rekey or known is None or Quirk.ANDROID not in session.quirks:
            return False
        earliest_ns = (times.rekey_time - times.rand_time) * SECOND_NS - _ROUNDING_NS
        is_usual = times.rekey_time > 0 and self._ages.age_ns(sa) >= earliest_ns
        return is_usual and timed(known.session).has_negotiated(sa) and session.has_just_asked(_CROSSING_NS)

    def _catch_up(self, device: Device, is_ike_sa: bool) -> None:
        session, other = device.twin.session, _gateway_side(device)
        if device.twin.is_dismissed or other is None or session.is_asking or other.is_asking:
            return
        if not is_ike_sa:
            for child in session.state.children[-1:]:
                if self._is_old(child.inbound_spi):
                    session.rekey_child(child.outbound_spi)
        elif self._is_old(session.state.ike_sa.spis):
            session.rekey_ike()

    def _is_old(self, sa: IkeSpis | int) -> bool:
        return self._twin_ages.age_ns(sa) > _ROUNDING_NS


def _is_within(age_ns: int, seconds: int, spread: int) -> bool:
    earliest_ns, latest_ns = (seconds - spread) * SECOND_NS, seconds * SECOND_NS
    return bool(seconds) and earliest_ns - _ROUNDING_NS <= age_ns <= latest_ns + _ROUNDING_NS


def _gateway_side(device: Device) -> TimedSession | None:
    sessions = device.plain.hosts["g1"].ike_daemon or ()
    return next((timed(known.session) for known in sessions if known.name == device.name), None)
