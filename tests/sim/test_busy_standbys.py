"""Takers that have more to do than they can make no more work for each other than idle ones."""

from collections import Counter

import pytest

from gossipsa.core.gateway import Gateway
from gossipsa.core.model.failover_messages import AnnounceOwnership
from gossipsa.core.model.replication_messages import DropRecords, PutRecords
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings

pytestmark = pytest.mark.usefixtures("standby")

ORPHANS = 120


@pytest.mark.parametrize(
    ("standby", "handling_ms"),
    [
        ("armed", 0),
        ("unarmed", 12),
        pytest.param("unarmed", 0, marks=pytest.mark.long),
        pytest.param("armed", 12, marks=pytest.mark.long),
    ],
    indirect=["standby"],
)
def test_each_moved_client_is_told_of_about_once(standby, handling_ms):
    heard = Counter()

    class Counting(Gateway):
        def _hear_message(self, sender, message, now_ns):
            match message:
                case PutRecords(copies=copies):
                    heard["copies"] += sum(copy.record.sequence == 1 for copy in copies)
                case AnnounceOwnership(ownerships=told) | DropRecords(versions=told):
                    heard["others"] += len(told)
            super()._hear_message(sender, message, now_ns)

    settings = ClusterSettings(
        gateways=5,
        clients=5 * ORPHANS,
        packet_interval_ns=10 * SECOND_NS,
        peer_check_interval_ns=600 * SECOND_NS,
        connect_after_ns=3 * SECOND_NS,
        is_watched=False,
    )
    cluster = Cluster(settings, seed=1, make_core=Counting)
    faults = Faults(cluster)
    cluster.start()
    cluster.run_for(8 * SECOND_NS)
    faults.crash_host("g1")
    for name in ("g2", "g3", "g4", "g5"):
        faults.slow_gossipsa(name, handling_ms * MILLISECOND_NS, 60 * SECOND_NS)
        # A burst queues two seconds of inputs. With probes behind them, the standby would be declared dead.
        cluster.hosts[name].process.reads_datagrams_first = standby == "armed"
    heard.clear()
    cluster.run_for(15 * SECOND_NS)

    assert all(cluster.serves(cluster.gateway_of(client), client) for client in cluster.clients.values())
    assert 2 * ORPHANS <= heard["copies"] <= 2.2 * ORPHANS
    assert heard["others"] <= ORPHANS / 2
