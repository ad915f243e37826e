"""Clients stay at their service address: simulated ones would follow a redirect, most real ones do not."""

import pytest

from sim.addresses.service_cluster import SERVICE_NETWORK, ServiceCluster
from sim.campaigns.standard import run_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.faults.schedule import parse_schedule
from sim.world.cluster import ClusterSettings


def served_by(schedule, seed):
    """By client, its gateway in the end."""
    outcome = run_schedule(parse_schedule(schedule), seed)
    assert outcome.violation is None
    cluster = outcome.cluster
    for client in cluster.clients.values():
        assert client.gateway in SERVICE_NETWORK, f"{client.name} was redirected"
        assert cluster.serves(cluster.gateway_of(client), client)
    return {name: cluster.gateway_of(client).name for name, client in cluster.clients.items()}


@pytest.mark.parametrize("seed", [2, 3])
def test_client_that_connected_during_a_partition_goes_with_its_address(seed):
    """The other side has had no copy of it."""
    gateways = served_by(
        "g3 c4; 0 service lan; 500 divide g1,c1|g2,g3,c2,c3,c4 +6000; 4000 reconnect c1 g1", seed
    )
    assert gateways["c1"] == gateways["c4"] != "g1"


@pytest.mark.parametrize("seed", [2, 3])
def test_address_follows_clients_that_a_restart_of_both_daemons_has_lost(seed):
    gateways = served_by("g3 c4; 0 service lan; 500 kill g1 +200; 520 charon g1 +100", seed)
    assert gateways["c1"] == gateways["c4"] != "g1"


@pytest.mark.parametrize("seed", [2, 3])
def test_first_taker_gets_address_and_clients_when_the_ike_daemon_dies_long_after_gossipsa(seed):
    """By then it is everybody's turn."""
    gateways = served_by("g4 c5; 0 service lan; 500 kill g1 +9000; 4000 crash g1 +20000", seed)
    assert gateways["c1"] == gateways["c5"] != "g1"


@pytest.mark.parametrize("wakes_up", [True, False])
def test_drain_leaves_no_client_behind_that_is_being_called_and_waits_for_none_for_ever(wakes_up):
    cluster = ServiceCluster(ClusterSettings(gateways=4, clients=1, forwards_early=False), seed=2)
    faults, client = Faults(cluster), "c1"
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    address = cluster.clients[client].gateway
    cuts = faults.partition([client], cluster.hosts)
    faults.crash_host("g1")
    cluster.run_for(2 * SECOND_NS)
    [standby] = cluster.holders_of(address)

    # This is what `gossipsa addresses move` goes by.
    [status] = [each for each in cluster.statuses()[standby].addresses if each.address == str(address)]
    [without_copy] = set(status.takers) - set(status.kept)
    assert status.clients == 1

    for name in sorted({"g2", "g3", "g4"} - {without_copy}, key=standby.__eq__):
        faults.drain(name)
        cluster.run_for(SECOND_NS)
    cluster.run_for(3 * SECOND_NS)
    # The address may go only where the client's record has been entrusted.
    [holder] = cluster.holders_of(address)
    assert len(cluster.statuses()[holder].clients) == 1
    if wakes_up:
        faults.repair(cuts)
    cluster.run_for(20 * SECOND_NS)
    assert cluster.holders_of(address) == [without_copy]
    assert cluster.serves(cluster.hosts[without_copy], cluster.clients[client]) == wakes_up
