"""The failover history of a simulated mesh, written by the daemon's own recorder."""

from collections import defaultdict
from collections.abc import Callable

from gossipsa.core.inspection.history import EVENTS_MAX
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.effects import Report
from gossipsa.daemon.features.history.ledger import Ledger
from gossipsa.daemon.features.history.recorder import Recorder
from gossipsa.identifiers import ClientId, GatewayName
from gossipsa.status import Failover
from sim.engine.virtual_clock import SECOND_NS
from sim.world.cluster import Cluster
from sim.world.host import Host
from sim.world.network import Traffic


class SimulatedHistory:
    """Stands in for the history's task on every host. Call `step` several times in a simulated second.

    Args:
        unix_s: returns the date.
    """

    def __init__(self, cluster: Cluster, *, unix_s: Callable[[], float]) -> None:
        self._cluster, self._unix_s = cluster, unix_s
        self._ledgers: defaultdict[str, Ledger] = defaultdict(Ledger)
        self._recorders: dict[str, Recorder] = {}
        """By instance ID, like the next two."""
        self._numbers: dict[str, int] = {}
        self._counts: dict[str, int] = {}

    def entries(self, gateway: str) -> tuple[Failover, ...]:
        """What `gossipsa history` would show on a gateway."""
        return self._ledgers[gateway].entries()

    def step(self) -> None:
        running = {host.name: host for host in self._cluster.running() if not host.is_paused}
        for name, host in running.items():
            recorder, ledger = self._record(host), self._ledgers[name]
            for dead in recorder.unrecorded():
                if not (self._cluster.hosts[dead].is_up and self._passes(name, dead, Traffic.IKE)):
                    recorder.record_silence(dead)
            ledger.add(recorder.take_changes())
            for other in running:
                if self._passes(other, name, Traffic.MESH):
                    ledger.add(self._ledgers[other])

    def _passes(self, source: str, target: str, traffic: Traffic) -> bool:
        return self._cluster.network.passes(source, target, traffic=traffic)

    def _record(self, host: Host) -> Recorder:
        inspection = inspection_of(host)
        boot = inspection.boot
        if boot not in self._recorders:
            self._recorders[boot] = Recorder(
                inspection,
                now_s=lambda: self._cluster.clock.now_ns / SECOND_NS,
                unix_s=self._unix_s,
                fails_back=False,
                stored=self._ledgers[host.name],
                reported=lambda _, instance: self._counts.get(instance),
                changed=lambda: None,
            )
        recorder, self._counts[boot] = self._recorders[boot], inspection.roles()["owner"]
        since = self._numbers.get(boot, 0)
        for each in inspection.events(since=since, most=EVENTS_MAX, now_ns=host.host_clock.now_ns):
            self._numbers[boot] = each.number
            if handler := recorder.handlers.get(each.event):
                gateway, client = GatewayName(each.gateway), ClientId(bytes.fromhex(each.client))
                handler(
                    Report(
                        event=each.event,
                        gateway=gateway or None,
                        client=client or None,
                        detail=each.detail,
                        count=each.count,
                    )
                )
        return recorder


def inspection_of(host: Host) -> Inspection:
    """The read access to a running host's core."""
    assert host.process is not None
    inspection: Inspection = host.process.core.inspection  # type: ignore[attr-defined]
    return inspection
