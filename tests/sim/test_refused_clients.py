"""A client that no gateway can install is tried once by each, and held until it is time to try again."""

from collections.abc import Sequence

from gossipsa.backends.ike_daemon import Answer, ImportClient
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.errors import IkeDaemonError
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.install.ike_adapter import SimulatedIkeAdapter
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.driver import Driver

_RETRY_S = 10


class _Unable(Driver):
    """Has an IKE daemon that takes nobody."""

    class _Adapter(SimulatedIkeAdapter):
        async def import_clients(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
            return (IkeDaemonError("there is no connection for it"),) * len(clients)

    ike_adapter_class = _Adapter


def test_refused_client_is_not_passed_to_and_fro() -> None:
    takeover = TakeoverSettings(hold_retry_ns=_RETRY_S * SECOND_NS)
    settings = ClusterSettings(gateways=3, clients=1, takeover=takeover, import_delay_max_ns=0)
    cluster = Cluster(settings, seed=1, make_driver=_Unable)
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    Faults(cluster).crash_host("g1")
    cluster.run_for((_RETRY_S - 1) * SECOND_NS)
    lines = cluster.trace.lines()
    assert sorted(line.split()[2] for line in lines if "client-failed" in line) == ["g2", "g3"]
    assert sum("client-held g1 there is no connection for it" in line for line in lines) == 2
    cluster.run_for(2 * _RETRY_S * SECOND_NS)
    assert 4 <= sum("client-failed" in line for line in cluster.trace.lines()) <= 8
