"""A client keeps its session as long as its twin does, and not much longer once it has gone."""

from collections.abc import Mapping

from sim.addresses.service_cluster import ServiceCluster
from sim.checkers import Checker, Patience
from sim.engine.observations import EventReported, Observation
from sim.engine.virtual_clock import SECOND_NS
from sim.life.device import Device
from sim.timers.lifetimes import Lifetimes
from sim.world.cluster import Cluster
from sim.world.habits import Lull
from sim.world.ike_daemon import DaemonSession
from sim.world.ike_session import CHARON_WAITS_NS

_PROVEN_NS = 5 * SECOND_NS
"""A twin that meets the same end as its client has met it within this time."""
_FRESH_NS = 2 * SECOND_NS
_OUTAGE_NS = 50 * SECOND_NS
"""Longer than the pause between two redirects, and between two of charon's retransmissions."""
_ENDING_NS = 10 * SECOND_NS
_GIVEN_UP_NS = sum(CHARON_WAITS_NS) + 15 * SECOND_NS
"""An overdue request starts within some seconds of an import."""


def is_on_record(cluster: Cluster, name: str) -> bool:
    """Return whether an IKE daemon has the client, or a gateway owns it or is taking it over."""
    hosts = cluster.hosts.values()
    return any(known.name == name for host in hosts for known in host.ike_daemon or ()) or any(
        entry.role != "replica" for entry in cluster.records()[name].values()
    )


def rekey_interval_ns(lifetimes: Lifetimes) -> int:
    """Return the longest time for which charon sends a silent client no request, apart from DPD."""
    child = lifetimes.child
    intervals = (child.rekey_time or child.life_time, lifetimes.rekey_time, lifetimes.reauth_time)
    return min(filter(None, intervals), default=0) * SECOND_NS


class _DeviceChecker(Checker):
    def __init__(self, cluster: Cluster, devices: Mapping[str, Device]) -> None:
        super().__init__(cluster, Patience())
        self._devices = devices
        self._since_ns: dict[str, int] = {}

    def lasted_ns(self, device: Device, holds: bool) -> int:
        """Return for how long a condition has held at every sample."""
        if not holds:
            self._since_ns.pop(device.name, None)
            return 0
        return self.now_ns - self._since_ns.setdefault(device.name, self.now_ns)


class SessionsAreKept(_DeviceChecker):
    """No client loses its session, or its traffic for long, while its twin has them.

    Once a twin has lost its session, both reconnect. A mesh that has kept that session is not at fault.
    """

    def __init__(self, cluster: Cluster, devices: Mapping[str, Device]) -> None:
        super().__init__(cluster, devices)
        self._served_ns: dict[str, int] = {}

    def sample(self) -> None:
        for device in self._devices.values():
            if device.has_connected and device.ended_ns is None:
                self._check(device)

    def _check(self, device: Device) -> None:
        client, twin, name = device.client, device.twin, device.name
        other = device.plain.gateway_side(twin)
        if twin.is_dismissed or device.has_overstayed or not device.is_served_anywhere(device.plain):
            device.reconnect_soon()
            other = None
        is_proven = other is not None and not other.session.is_asking and not twin.session.is_asking
        is_lost = client.is_dismissed or not (
            is_on_record(self.cluster, name) or self.cluster.records()[name]
        )
        is_lost = is_lost or client in self.cluster.told_to_reconnect
        if self.lasted_ns(device, is_proven and is_lost and device.reachable_ns is not None) > _PROVEN_NS:
            raise self.violated(f"{name} has lost its session, which its twin keeps")
        is_lacking = self.now_ns - twin.served_ns < _FRESH_NS < self.now_ns - client.served_ns
        # A twin has traffic for a while after its hard lifetime, until its gateway's DELETE gets through.
        if not is_lacking or other is None or other.session.is_deleting or self._waits_to_send(device):
            self._served_ns[name] = self.now_ns
        elif self.now_ns - self._served_ns.setdefault(name, self.now_ns) > (
            limit_ns := self._outage_ns(device)
        ):
            raise self.violated(f"{name} has had no traffic for {limit_ns // SECOND_NS} s, unlike its twin")

    def _outage_ns(self, device: Device) -> int:
        """Hindered probes must not interrupt a client, unless it may await a request that it has missed."""
        is_hindered = isinstance(self.cluster, ServiceCluster) and any(
            host.drops_ike or host.drops_probes for host in self.cluster.hosts.values()
        )
        is_steady = device.reachable_ns is not None and self.now_ns - device.reachable_ns > _OUTAGE_NS
        return SECOND_NS if is_hindered and is_steady else _OUTAGE_NS

    def _waits_to_send(self, device: Device) -> bool:
        """After a failure at a routed address, a client that only receives can wait (docs/limits.md)."""
        is_routed = isinstance(self.cluster, ServiceCluster) and not self.cluster.settings.forwards_early
        roles = {entry.role for entry in self.cluster.records()[device.name].values()}
        is_awaited = "owner" not in roles and bool(roles & {"held", "redirecting"})
        return is_routed and is_awaited and set(device.client.lulls) == {Lull.RECEIVE}


class SessionsEnd(_DeviceChecker):
    """A vanished or ended client goes within one rekey interval of its twin, and has no traffic.

    Runs scale lifetimes down, but not the time in which charon gives a request up. An import or a reclaim
    starts that time again, so a client may also stay for that long after the last of those.
    """

    observes = (EventReported,)

    def __init__(self, cluster: Cluster, devices: Mapping[str, Device]) -> None:
        super().__init__(cluster, devices)
        self._sessions: set[DaemonSession] = set()
        self._imported_ns: dict[str, int] = {}

    def observe(self, observation: Observation) -> None:
        if isinstance(observation, EventReported) and observation.event == "client-kept":
            reclaimed = (known for known in self._sessions if known.client.hex() == observation.client)
            self._imported_ns.update((known.name, self.now_ns) for known in reclaimed)

    def sample(self) -> None:
        before = self._sessions
        self._sessions = {known for host in self.cluster.hosts.values() for known in host.ike_daemon or ()}
        self._imported_ns.update((known.name, self.now_ns) for known in self._sessions - before)
        for name, device in self._devices.items():
            is_over = device.ended_ns is not None and not device.is_served_anywhere(device.plain)
            late_ns = self.lasted_ns(device, is_over)
            if late_ns <= _ENDING_NS:
                continue
            if self.now_ns - device.client.heard_ns < _FRESH_NS:
                raise self.violated(f"{name} has traffic {late_ns // SECOND_NS} s after its twin's end")
            is_late = late_ns > max(map(rekey_interval_ns, device.settings)) + _ENDING_NS
            has_had_time = self.now_ns - self._imported_ns.get(name, 0) > _GIVEN_UP_NS
            if is_late and has_had_time and is_on_record(self.cluster, name):
                raise self.violated(f"{name} is still there {late_ns // SECOND_NS} s after its twin has gone")
