"""What a large mesh does otherwise than a small one: nobody says something to everybody."""

import pytest

from gossipsa.core.failover.recovery import recovery_source as failbacks
from gossipsa.core.replication.recovery_requester import ASKED_MAX
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings

GATEWAYS = ASKED_MAX + 4
CLIENTS_EACH = 4


@pytest.mark.parametrize("at_once", [1_024, 1], ids=["in one part", "in many parts"])
def test_restarted_gateway_gets_its_records_without_asking(
    at_once: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(failbacks, "_RETURNED_AT_ONCE", at_once)
    cluster = Cluster(ClusterSettings(gateways=GATEWAYS, clients=CLIENTS_EACH * GATEWAYS), seed=1)
    faults = Faults(cluster)
    cluster.start()
    cluster.run_for(6 * SECOND_NS)
    before = cluster.trace.counts.copy()
    faults.kill_gossipsa("g7")
    cluster.run_for(SECOND_NS)
    faults.start_gossipsa("g7")
    cluster.run_for(6 * SECOND_NS)
    happened = cluster.trace.counts - before
    assert happened["client-adopted"] == CLIENTS_EACH
    assert happened["client-moved"] == 0
    for number in range(CLIENTS_EACH):
        records = cluster.records()[f"c{7 + number * GATEWAYS}"]
        assert [name for name, entry in records.items() if entry.role == "owner"] == ["g7"]
        assert len(records) == 3
