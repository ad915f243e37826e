"""Gateways choose inbound SPIs each for itself: among very many clients, two have the same."""

import pytest

from sim.addresses.service_cluster import ServiceCluster
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world import negotiation
from sim.world.cluster import Cluster, ClusterSettings

SPI = 0xC0000001


@pytest.fixture
def start(monkeypatch):
    """Runs a mesh with a client at each of the first gateways, all with one inbound SPI."""

    def started(make_cluster=Cluster, *, gateways, clients):
        drawn, draw = [], negotiation.new_esp_spi

        def inbound_ones_alike(random):
            drawn.append(None)
            return SPI if len(drawn) % 2 and len(drawn) < 2 * clients else draw(random)

        monkeypatch.setattr(negotiation, "new_esp_spi", inbound_ones_alike)
        cluster = make_cluster(ClusterSettings(gateways=gateways, clients=clients), seed=1)
        cluster.start()
        cluster.run_for(4 * SECOND_NS)
        assert all(inbound_spis(cluster, f"c{n}", f"g{n}") == {SPI} for n in range(1, clients + 1))
        return cluster

    return started


def record_of(cluster, client, gateway):
    owned = cluster.hosts[gateway].process.core._clients._parts.replicator.owned()
    (record,) = (
        each.record for each in owned if each.record.state.ike_sa.remote == cluster.clients[client].endpoint
    )
    return record


def inbound_spis(cluster, client, gateway):
    return {child.inbound_spi for child in record_of(cluster, client, gateway).state.children}


def is_heard(cluster, client, gateway):
    """True if the numbers in its record go on."""
    before = record_of(cluster, client, gateway).counters
    cluster.run_for(SECOND_NS + SECOND_NS // 10)
    return before[0].received < record_of(cluster, client, gateway).counters[0].received


def test_client_waits_until_the_one_with_its_spi_is_rekeyed_and_does_it_no_harm(start):
    cluster = start(gateways=2, clients=2)
    faults = Faults(cluster)
    faults.crash_host("g1")
    cluster.run_for(3 * SECOND_NS)
    assert cluster.trace.counts["record-unusable"]
    assert is_heard(cluster, "c2", "g2")

    faults.rekey("c2", ike=False)
    cluster.run_for(cluster.settings.takeover.hold_retry_ns + 2 * SECOND_NS)
    assert cluster.serves(cluster.hosts["g2"], cluster.clients["c1"])


def test_of_two_that_come_at_once_one_is_served(start):
    cluster = start(gateways=3, clients=2)
    faults = Faults(cluster)
    faults.crash_host("g1")
    faults.crash_host("g2")
    cluster.run_for(4 * SECOND_NS)
    assert cluster.trace.counts["record-unusable"]
    assert not cluster.trace.counts["client-failed"]
    assert any(cluster.serves(cluster.hosts["g3"], client) for client in cluster.clients.values())


def test_at_two_addresses_both_are_served_and_have_their_own_numbers(start):
    cluster = start(ServiceCluster, gateways=2, clients=2)
    Faults(cluster).crash_host("g1")
    while not cluster.trace.counts["client-activated"]:
        assert cluster.clock.now_ns < 10 * SECOND_NS
        cluster.run_for(SECOND_NS // 10)
    assert inbound_spis(cluster, "c1", "g2") == inbound_spis(cluster, "c2", "g2")
    assert is_heard(cluster, "c2", "g2")
