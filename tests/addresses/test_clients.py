"""Clients stay at their service address: simulated ones would follow a redirect, most real ones do not."""

import pytest

from sim.addresses.service_cluster import SERVICE_NETWORK
from sim.schedule import parse_schedule
from sim.standard import run_schedule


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
