"""One peer with two connections: what is done for a record of the old one is not felt on the new one."""

from collections.abc import Callable

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.state.move import Rival
from gossipsa.core.model.replication_messages import RecordVersion
from gossipsa.identifiers import Epoch
from sim.campaigns.marks import watched
from sim.campaigns.standard import run_schedule
from sim.checkers import Patience, watch
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.injector import Faults
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.judge.play import play
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.habits import Lull

pytestmark = pytest.mark.usefixtures("standby")

CLIENT = "c1"


def _run(seed: int, *, sites: float, script: Callable[[Cluster, Faults], None]) -> Cluster:
    """Three gateways, and a client of `g1` that never asks anything; then the script, and 40 s more."""
    cluster = Cluster(ClusterSettings(gateways=3, clients=1, quiet=1.0, sites=sites), seed=seed)
    watch(cluster, Patience(may_lose_clients=True))
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    script(cluster, Faults(cluster))
    cluster.run_for(40 * SECOND_NS)
    return cluster


@pytest.mark.parametrize("sites", [0.0, 1.0], ids=["virtual address", "site"])
@pytest.mark.parametrize("before_ms", [100, 1_500, 3_000, 6_000])
def test_client_that_left_its_gateway_shortly_before_that_died_stays_served(
    before_ms: int, sites: float
) -> None:
    def script(cluster: Cluster, faults: Faults) -> None:
        faults.reconnect(CLIENT, "g2")
        cluster.run_for(before_ms * MILLISECOND_NS)
        faults.crash_host("g1")

    cluster = _run(before_ms, sites=sites, script=script)
    _is_served_at("g2", cluster)


@pytest.mark.parametrize("sites", [0.0, 1.0], ids=["virtual address", "site"])
@pytest.mark.parametrize("after_ms", [200, 900, 8_000])
def test_client_that_cannot_be_called_and_connects_to_the_taker_stays_served(
    after_ms: int, sites: float
) -> None:
    def script(cluster: Cluster, faults: Faults) -> None:
        cuts = faults.partition_one_way(["g2", "g3"], [CLIENT])
        faults.crash_host("g1")
        cluster.run_for(after_ms * MILLISECOND_NS)
        faults.repair(cuts)
        faults.reconnect(CLIENT, "g2")

    cluster = _run(after_ms, sites=sites, script=script)
    _is_served_at("g2", cluster)


def test_release_after_a_restart_keeps_the_policies_of_a_connection_not_yet_reported() -> None:
    """g4 releases the old record of c4 before its IKE daemon has reported the connection that it has."""
    schedule = parse_schedule(
        "g5 c4; 0 timers short; 0 share off; 0 defer off; 0 divide g5,c2|g1,g2,g3,g4,c1,c3,c4 +5425; 12 "
        "reconnect c4 g1; 384 burst c3 56142809; 1471 rekey c3 esp; 2342 crash g2 +3137; 3309 leave g4 "
        "+2090; 3694 rekey c3 ike; 7169 crash g4 +4024; 7205 crash g5 +1688"
    )
    assert run_schedule(schedule, 8100070).violation is None


def _is_served_at(gateway: str, cluster: Cluster) -> None:
    client = cluster.clients[CLIENT]
    assert cluster.gateway_of(client).name == gateway
    assert cluster.clock.now_ns - min(client.received_ns, client.heard_ns) < SECOND_NS
    # Nothing is left of the old connection.
    for host in cluster.hosts.values():
        assert host.process is None or len(host.process.client_statuses()) <= 1


@pytest.mark.parametrize("gateways", [3, 5])
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.installs_singly
def test_all_connections_of_a_site_are_taken_over_by_one_gateway(seed: int, gateways: int) -> None:
    settings = ClusterSettings(gateways=gateways, clients=3, connections_a_peer=3)
    cluster = Cluster(settings, seed=seed)
    watch(cluster, Patience(served_again_ns=2 * SECOND_NS, may_lose_clients=True))
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    Faults(cluster).crash_host("g1")
    cluster.run_for(3 * SECOND_NS)
    (standby,) = {cluster.gateway_of(client).name for client in cluster.clients.values()}
    assert standby != "g1"
    cluster.run_for(12 * SECOND_NS)
    assert {cluster.gateway_of(client).name for client in cluster.clients.values()} == {standby}
    assert not [line for line in cluster.trace.lines() if "contested" in line or "yielded" in line]


@pytest.mark.parametrize("seed", range(3))
def test_site_with_a_connection_at_each_of_two_gateways_keeps_both(seed: int) -> None:
    settings = ClusterSettings(gateways=3, clients=2, connections_a_peer=2, quiet=0.5)
    cluster = Cluster(settings, seed=seed)
    watch(cluster, Patience(may_lose_clients=True))
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    Faults(cluster).reconnect("c2", "g2")
    cluster.run_for(30 * SECOND_NS)
    assert [cluster.gateway_of(cluster.clients[name]).name for name in ("c1", "c2")] == ["g1", "g2"]
    asserted = [line for line in cluster.trace.lines() if "asserted" in line]
    # Each says once that it hears the site.
    assert len(asserted) <= 2, asserted


@pytest.mark.parametrize(("old", "new"), [("g1", "g2"), ("g2", "g1")])
@pytest.mark.parametrize(
    "faults",
    [
        "9000 leave {old} +4200; 12600 leave {new} +4000",
        "0 tickets 0; 9000 leave {old} +4200; 12600 leave {new} +4000",
        "0 tickets 0; 9000 cutoff {old} all +6000",
    ],
    ids=["restarts", "restarts without replicas", "partition without replicas"],
)
@pytest.mark.installs_singly
def test_sleeping_client_keeps_its_new_connection(faults, old, new):
    outcome = play(
        f"g5 c1; 0 quirk c1 host; 0 reconnect c1 {old}; {faults.format(old=old, new=new)}; "
        f"10800 reconnect c1 {new}; 10900 sleep c1 +20000"
    )
    assert (outcome.problem, outcome.fates) == ("", {CLIENT: Fate.RECONNECTED})
    _is_served_at(new, outcome.cluster)


@pytest.mark.installs_singly
def test_abandoned_connection_is_given_up_once_the_client_has_woken_at_the_other_gateway():
    with watched(["woken-client-decides"]) as reached:
        outcome = play(
            "g5 c1; 0 quirk c1 host; 0 reconnect c1 g2; 9000 leave g2 +4200; 12600 leave g1 +4000; "
            "10800 reconnect c1 g1; 10900 sleep c1 +20000"
        )
    assert reached
    assert not outcome.problem
    assert not outcome.cluster.hosts["g2"].kernel.routes()


def _site(connections):
    cluster = Cluster(
        ClusterSettings(gateways=2, clients=connections, connections_a_peer=connections), seed=1
    )
    watch(cluster, Patience(may_lose_clients=True))
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    return cluster, Faults(cluster)


@pytest.mark.installs_singly
def test_traffic_on_one_connection_of_a_site_does_not_end_its_silent_ones(monkeypatch):
    # As with parallel tunnels, the networks do not show which connection the new one replaces.
    monkeypatch.setattr("gossipsa.core.failover.ownership.connections.may_be_one", lambda *_: True)
    cluster, faults = _site(3)
    faults.lull("c1", Lull.SLEEP, 4 * SECOND_NS)
    faults.lull("c2", Lull.SLEEP, 4 * SECOND_NS)
    faults.crash_host("g1")
    faults.reconnect("c3", "g2")
    with watched(["several-records-checked"]) as reached:
        cluster.run_for(15 * SECOND_NS)
    assert reached
    assert {cluster.gateway_of(client).name for client in cluster.clients.values()} == {"g2"}


def test_a_contest_ends_when_the_rival_no_longer_has_its_connection():
    cluster, _ = _site(1)
    parts = cluster.hosts["g1"].process.core._clients._parts
    (owned,) = parts.replicator.owned()
    context = parts.contexts.ours(owned.record.client)
    epoch = Epoch.above(owned.record.epoch.counter, cluster.hosts["g2"].process.boot)
    ended = replace(RecordVersion.of(owned.record), client=bytes(16), epoch=epoch)
    rival = Rival("g2", epoch, connection=ended)
    parts.conflicts.meet(context, rival, now_ns=context.evidence.heard_ns)
    assert context.is_contested
    parts.conflicts._announce_under_rival_id(context, rival)
    with watched(["rival-without-client"]) as reached:
        cluster.run_for(500 * MILLISECOND_NS)
    assert reached
    assert not context.is_contested
    cluster.run_for(10 * SECOND_NS)
    _is_served_at("g1", cluster)
