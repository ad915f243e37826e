"""A planned move meets a rekey, or the death of gossipsa, at every stage."""

from functools import partial

import pytest

from gossipsa.core.model.inputs import DrainRequested, StopDrainRequested
from gossipsa.core.model.settings import TakeoverSettings
from sim.addresses.service_cluster import ServiceCluster
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.judge.fates import Fate, find_fates
from sim.world.cluster import Cluster, ClusterSettings

pytestmark = pytest.mark.usefixtures("standby")

METHODS = pytest.mark.parametrize("method", [Cluster, ServiceCluster])
OFFSETS_MS = (*range(-36, 0, 12), *range(0, 160, 26))


def pair(method, *, clients, **takeover):
    """Two gateways, of which g1 has all clients."""
    settings = ClusterSettings(
        gateways=2,
        clients=0,
        packet_interval_ns=SECOND_NS // 4,
        is_watched=False,
        takeover=TakeoverSettings(**takeover),
    )
    cluster = method(settings, seed=1)
    cluster.start()
    cluster.run_for(4 * SECOND_NS)
    for number in range(1, clients + 1):
        cluster.connect(f"c{number}", number, cluster.hosts["g1"])
    cluster.run_for(2 * SECOND_NS)
    return cluster


def rekey(cluster, client, side, sa):
    sessions = [client.session]
    if side == "gateway":
        sessions = [
            each.session for each in cluster.gateway_of(client).ike_daemon if each.name == client.name
        ]
    for session in sessions:
        if sa == "ike":
            session.rekey_ike()
        else:
            session.rekey_child(session.state.children[-1].outbound_spi)


def longest_outage_ns(cluster, *, seconds):
    longest_ns = 0
    for _ in range(seconds * 20):
        cluster.run_for(SECOND_NS // 20)
        last_ns = min(min(each.received_ns, each.heard_ns) for each in cluster.clients.values())
        longest_ns = max(longest_ns, cluster.clock.now_ns - last_ns)
    return longest_ns


def assert_all_served(cluster, *, by=None):
    assert {name: fate for name, fate in find_fates(cluster).items() if fate is not Fate.SERVED} == {}
    if by is not None:
        assert {cluster.gateway_of(client).name for client in cluster.clients.values()} == {by}


@METHODS
@pytest.mark.parametrize("sa", ["ike", "child"])
@pytest.mark.parametrize(("side", "drain"), [("client", DrainRequested), ("gateway", StopDrainRequested)])
def test_rekeys_at_any_moment_of_a_drain(method, sa, side, drain):
    cluster = pair(method, clients=len(OFFSETS_MS))
    for client, offset_ms in zip(cluster.clients.values(), OFFSETS_MS, strict=True):
        cluster.clock.after((50 + offset_ms) * MILLISECOND_NS, partial(rekey, cluster, client, side, sa))
    cluster.run_for(50 * MILLISECOND_NS)
    cluster.hosts["g1"].process.feed(drain(draining=True))
    assert longest_outage_ns(cluster, seconds=8) < SECOND_NS
    assert_all_served(cluster, by="g2")


@METHODS
def test_rekeys_throughout_a_failback(method):
    cluster = pair(method, clients=8, return_after_ns=SECOND_NS, rekey_delay_ns=0)
    for draining in (True, False):
        cluster.hosts["g1"].process.feed(DrainRequested(draining=draining))
        cluster.run_for(3 * SECOND_NS * draining)
    for number, client in enumerate(cluster.clients.values()):
        for at_ms in range(number * 45, 2_500, 360):
            cluster.clock.after(at_ms * MILLISECOND_NS, partial(rekey, cluster, client, "client", "child"))
    assert longest_outage_ns(cluster, seconds=8) < SECOND_NS
    assert_all_served(cluster, by="g1")


@METHODS
@pytest.mark.parametrize("after_ms", range(1, 130, 16))
def test_session_survives_if_the_owners_gossipsa_dies_and_stays_down(method, after_ms):
    cluster = pair(method, clients=1)
    owner = cluster.hosts["g1"]
    owner.process.feed(DrainRequested(draining=True))
    cluster.run_for(after_ms * MILLISECOND_NS)
    owner.kill_process()
    rekey(cluster, cluster.clients["c1"], "client", "ike")
    cluster.run_for(13 * SECOND_NS)
    assert_all_served(cluster)


@pytest.mark.parametrize("after_ms", range(1, 130, 16))
def test_session_survives_if_the_targets_gossipsa_dies_and_stays_down(after_ms):
    cluster = pair(Cluster, clients=1)
    cluster.hosts["g1"].process.feed(DrainRequested(draining=True))
    cluster.run_for(after_ms * MILLISECOND_NS)
    cluster.hosts["g2"].kill_process()
    cluster.run_for(5 * SECOND_NS)
    assert_all_served(cluster)


@METHODS
def test_host_without_nftables_moves_its_clients_and_warns_once(method):
    cluster = pair(method, clients=3)
    cluster.hosts["g1"].has_nftables = False
    cluster.hosts["g1"].process.feed(DrainRequested(draining=True))
    assert longest_outage_ns(cluster, seconds=2) < SECOND_NS
    assert_all_served(cluster, by="g2")
    assert sum(note.text.startswith("freeze-failed") for note in cluster.trace.notes) == 1


def test_target_of_a_host_without_nftables_catches_up_with_a_child_rekey():
    cluster = pair(Cluster, clients=8)
    cluster.hosts["g1"].has_nftables = False
    cluster.hosts["g1"].process.feed(DrainRequested(draining=True))
    for number, client in enumerate(cluster.clients.values()):
        cluster.clock.after(
            (50 + 4 * number) * MILLISECOND_NS, partial(rekey, cluster, client, "client", "child")
        )
    cluster.run_for(SECOND_NS)
    assert cluster.trace.counts["handover-caught-up"]
