"""A client that follows the source of ESP is redirected again once its former owner has stopped sending."""

import msgspec
import pytest

from gossipsa.core.failover.state.redirect import with_endpoints
from gossipsa.core.model.inputs import ClientChanged
from gossipsa.ikev2.nat_detection import NatCondition
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings


def pair():
    cluster = Cluster(ClusterSettings(gateways=2, clients=1), seed=2)
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    return cluster, Faults(cluster), cluster.clients["c1"]


def run_until(cluster, condition):
    for _ in range(20_000):
        if condition():
            return
        cluster.run_for(SECOND_NS // 1000)
    pytest.fail("not reached within 20 s")


@pytest.mark.parametrize("conditions", [NatCondition.GATEWAY_BEHIND_NAT, NatCondition.ENCAPSULATION_FORCED])
def test_client_that_was_drawn_back_returns_and_can_move_again(conditions):
    cluster, faults, client = pair()
    first, former_address = cluster.hosts["g1"].process, client.gateway
    feed, before = first.feed, client.session.state.ike_sa

    def with_nat(event):
        if isinstance(event, ClientChanged):
            ike_sa = msgspec.structs.replace(event.state.ike_sa, conditions=conditions.value)
            event = ClientChanged(event.client, msgspec.structs.replace(event.state, ike_sas=(ike_sa,)))
        feed(event)

    first.feed = with_nat
    [record] = first.core.inspection.owned_records()
    first.feed(ClientChanged(record.client, record.state))
    faults.drain("g1")
    run_until(cluster, lambda: client.gateway != former_address)
    client.session.state = with_endpoints(client.session.state, local=before.local, remote=before.remote)
    cluster.run_for(SECOND_NS)
    assert client.gateway == cluster.hosts["g2"].ike_address
    assert cluster.serves(cluster.hosts["g2"], client)
    assert "handover-failed" not in cluster.statuses()["g2"].counts

    faults.undrain("g1")
    run_until(cluster, lambda: cluster.trace.counts["client-rekeyed"])
    cluster.run_for(SECOND_NS)
    faults.drain("g2")
    cluster.run_for(3 * SECOND_NS)
    assert cluster.serves(cluster.hosts["g1"], client)


def test_new_drain_at_once_retries_a_client_whose_move_has_just_failed():
    cluster, faults, client = pair()
    cuts = faults.partition(["c1"], ["g2"])
    faults.drain("g1")
    run_until(cluster, lambda: "client-kept" in cluster.statuses()["g1"].counts)
    faults.repair(cuts)
    faults.undrain("g1")
    faults.drain("g1")
    cluster.run_for(SECOND_NS)
    assert cluster.serves(cluster.hosts["g2"], client)
