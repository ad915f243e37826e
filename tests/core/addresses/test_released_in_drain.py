"""Between a drain's release of a client and its takeover by the address's new holder."""

import pytest

from gossipsa.core.model.inputs import ClientChanged
from sim.addresses.service_cluster import ServiceCluster
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import ClusterSettings


@pytest.fixture
def released():
    """A pair whose first gateway has just released its client; that gateway's process; the last record."""
    cluster = ServiceCluster(ClusterSettings(gateways=2, clients=1), seed=2)
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    process = cluster.hosts["g1"].process
    [record] = process.core.inspection.owned_records()
    Faults(cluster).drain("g1")
    for _ in range(3000):
        cluster.run_for(SECOND_NS // 1000)
        if not process.core.inspection.owned_records():
            return cluster, process, record
    pytest.fail("the client was not released")


def test_report_during_the_removal_creates_no_second_record(released):
    """charon reports a client with two CHILD_SAs again when the first of them is deleted."""
    cluster, process, record = released
    process.feed(ClientChanged(record.client, record.state))
    cluster.run_for(2 * SECOND_NS)
    assert cluster.statuses()["g1"].counts["client-connected"] == 1
    assert cluster.serves(cluster.hosts["g2"], cluster.clients["c1"])


def test_move_is_unconfirmed_until_the_new_owner_reports_the_client(released):
    cluster, process, _ = released
    assert process.core.unconfirmed_moves == 1
    cluster.run_for(2 * SECOND_NS)
    assert process.core.unconfirmed_moves == 0


def test_client_is_not_redirected_while_its_address_leaves_slowly(monkeypatch):
    """A cloud's API takes longer than the drain's interval."""
    monkeypatch.setattr("sim.addresses.service_cluster._STEP_MIN_NS", SECOND_NS // 2)
    monkeypatch.setattr("sim.addresses.service_cluster._STEP_MAX_NS", SECOND_NS)
    cluster = ServiceCluster(ClusterSettings(gateways=2, clients=1), seed=2)
    cluster.start()
    cluster.run_for(8 * SECOND_NS)
    client = cluster.clients["c1"]
    address = client.gateway
    Faults(cluster).drain("g1")
    cluster.run_for(4 * SECOND_NS)
    assert client.gateway == address
    assert cluster.serves(cluster.hosts["g2"], client)
