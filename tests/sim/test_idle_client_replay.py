"""What a client sent before it fell silent cannot be replayed to a taker, though word of it was lost."""

import pytest

from sim.checkers import Patience
from sim.checkers.replays import NoReplayBeyondBound
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.network import STREAM_TRAFFIC

pytestmark = pytest.mark.usefixtures("standby")


@pytest.mark.parametrize("seed", range(3))
def test_packets_of_an_idle_client_are_known_to_its_taker(seed: int) -> None:
    hour_ns = 3_600 * SECOND_NS
    settings = ClusterSettings(
        gateways=3, clients=1, packet_interval_ns=hour_ns, peer_check_interval_ns=hour_ns
    )
    cluster = Cluster(settings, seed=seed)
    cluster.watchers.append(NoReplayBeyondBound(cluster, Patience()))
    faults = Faults(cluster)
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    client = cluster.clients["c1"]
    # Streams are broken while its numbers are read.
    cut = cluster.network.cut(["g1"], ["g2", "g3"], STREAM_TRAFFIC)
    for serial in range(100):
        client.send_data(serial)
    cluster.run_for(SECOND_NS)
    cluster.network.repair(cut)
    cluster.run_for(3 * SECOND_NS)
    faults.crash_host("g1")
    cluster.run_for(2 * SECOND_NS)
    assert cluster.gateway_of(client).name != "g1"
    cluster.replay_traffic("c1")
