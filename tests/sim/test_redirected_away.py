"""A client obeys a gateway that was cut off, and dies unheard: its owner calls it back."""

import pytest

from gossipsa.core.model.settings import TakeoverSettings
from sim.checkers import Patience, watch
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings

pytestmark = pytest.mark.usefixtures("standby")


@pytest.mark.parametrize("seed", range(4))
def test_client_is_called_back_though_gossipsa_of_its_owner_began_anew_meanwhile(seed: int) -> None:
    cluster = Cluster(
        ClusterSettings(gateways=3, clients=3, quiet=1.0, takeover=TakeoverSettings()), seed=seed
    )
    watch(cluster, Patience(served_again_ns=12 * SECOND_NS, may_lose_clients=True))
    faults = Faults(cluster)
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    cuts = [
        *faults.partition_one_way(["g3"], ["g1", "g2"]),
        *faults.partition_one_way(["g1", "g2"], ["g3"]),
    ]
    cluster.run_for(4 * SECOND_NS)
    called = [name for name in ("c1", "c2") if cluster.gateway_of(cluster.clients[name]).name == "g3"]
    assert called
    faults.crash_host("g3")
    faults.repair(cuts)
    cluster.run_for(60 * MILLISECOND_NS)
    faults.restart_host("g3")
    cluster.run_for(1_300 * MILLISECOND_NS)
    for name in ("g1", "g2"):
        faults.kill_gossipsa(name)
        cluster.run_for(110 * MILLISECOND_NS)
        faults.start_gossipsa(name)
    cluster.run_for(12 * SECOND_NS)
    for name in called:
        client = cluster.clients[name]
        assert cluster.clock.now_ns - min(client.received_ns, client.heard_ns) < SECOND_NS
