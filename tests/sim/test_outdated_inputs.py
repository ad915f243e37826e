"""Inputs that were overtaken on their way. The timing is too narrow for a schedule, so they are injected."""

from gossipsa.core.model.failover_messages import ClaimVerdict, ClientClaim
from gossipsa.core.model.inputs import ClientChanged
from gossipsa.identifiers import ClientId, Epoch, GatewayName
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings


def _parts(cluster, gateway):
    return cluster.hosts[gateway].process.core._clients._parts


def _with_killed_owner():
    cluster = Cluster(ClusterSettings(gateways=3, clients=1), seed=1)
    faults = Faults(cluster)
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    (owned,) = _parts(cluster, "g1").replicator.owned()
    faults.kill_gossipsa("g1")
    cluster.run_for(2 * SECOND_NS)
    return cluster, faults, owned.record


def test_report_from_before_an_adoption_creates_no_second_record():
    cluster, faults, record = _with_killed_owner()
    faults.start_gossipsa("g1")
    cluster.run_for(SECOND_NS)
    replicator = _parts(cluster, "g1").replicator
    assert list(replicator.clients()) == [record.client]
    cluster.hosts["g1"].process.feed(ClientChanged(client=ClientId(record.client[::-1]), state=record.state))
    assert list(replicator.clients()) == [record.client]


def test_claim_that_names_a_former_owner_is_refused_while_the_owners_charon_answers():
    cluster, _, record = _with_killed_owner()
    claimant, judge = record.replicas
    claim = ClientClaim(
        client=record.client, epoch=Epoch.above(record.epoch.counter, claimant.boot), ceilings=()
    )
    claims = _parts(cluster, judge.gateway).coordinator.claims
    verdict, _ = claims.judge(claimant, claim, GatewayName("former"), cluster.clock.now_ns, outbid_by=None)
    assert verdict is ClaimVerdict.OWNER_ALIVE
