"""What follows a failure of many clients: their rekeys, and the return of their gateway."""

import pytest

from gossipsa.core.failover.recovery.recovery_source import RecoverySource
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.core.replication.recovery_requester import RecoveryRequester
from sim.addresses.service_cluster import ServiceCluster
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.network import Weather

CLIENTS = 120


def failed(make_cluster=Cluster, *, clients=CLIENTS, gateways=2, **takeover):
    """Return a cluster whose g1 has just lost power, and that gateway's clients."""
    settings = ClusterSettings(
        gateways=gateways,
        clients=gateways * clients,
        packet_interval_ns=4 * SECOND_NS,
        peer_check_interval_ns=6_000 * SECOND_NS,
        connect_after_ns=2 * SECOND_NS,
        is_watched=False,
        takeover=TakeoverSettings(**takeover),
    )
    cluster = make_cluster(settings, seed=1)
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    Faults(cluster).crash_host("g1")
    return cluster, [name for name, gateway in cluster.started_at.items() if gateway == "g1"]


def run_until(cluster, event, count=1):
    """Return how many seconds it took."""
    for step in range(6_000):
        if cluster.trace.counts[event] >= count:
            return step / 100
        cluster.run_for(10 * MILLISECOND_NS)
    pytest.fail(f"{cluster.trace.counts[event]} times {event}")


@pytest.mark.parametrize("is_written", [False, True])
def test_only_a_written_interval_slows_the_rekeys_down(is_written):
    cluster, _ = failed(has_rekey_interval=is_written)
    run_until(cluster, "client-rekeyed")
    took_s = run_until(cluster, "client-rekeyed", 80)
    assert took_s > 3.5 if is_written else took_s < 1.5


def test_round_trips_do_not_limit_the_pace_of_rekeys():
    cluster, _ = failed(clients=250, rekey_delay_ns=8 * SECOND_NS)
    run_until(cluster, "client-imported", 250)
    Faults(cluster).weather(Weather(lateness=1, late_ns=80 * MILLISECOND_NS))
    run_until(cluster, "client-rekeyed")
    first_s = run_until(cluster, "client-rekeyed", 100)
    assert run_until(cluster, "client-rekeyed", 200) < 0.7 * first_s


def test_rekeys_that_do_not_finish_are_not_requested_faster():
    cluster, orphans = failed()
    run_until(cluster, "client-imported", CLIENTS)
    Faults(cluster).cut_clients("g2", orphans)
    rekeys = cluster.hosts["g2"].process.core._clients._parts.rekeys
    while not rekeys._requested:
        cluster.run_for(10 * MILLISECOND_NS)
    cluster.run_for(1_500 * MILLISECOND_NS)
    assert len(rekeys._requested) <= 32


def test_retries_for_sleeping_clients_starve_no_commit_or_rekey():
    cluster, orphans = failed(clients=70, installs_at_once_max=4, hold_retry_ns=SECOND_NS)
    Faults(cluster).cut_clients("g2", orphans[10:])
    run_until(cluster, "client-rekeyed", 10)


def test_a_rebooted_gateway_removes_no_former_client_and_keeps_all_in_their_group():
    cluster, orphans = failed(ServiceCluster, clients=20)
    run_until(cluster, "client-imported", len(orphans))
    faults, host = Faults(cluster), cluster.hosts["g1"]
    host.power_on()
    while host.process is None or host.process.core.status(now_ns=cluster.clock.now_ns).armed.get("g2") != 40:
        cluster.run_for(10 * MILLISECOND_NS)
    before = cluster.trace.counts["client-forwarding"]
    faults.crash_host("g2")
    cluster.run_for(4 * SECOND_NS)
    assert not cluster.trace.counts["client-released"]
    assert cluster.trace.counts["client-forwarding"] - before == 40


def test_a_copy_counts_as_armed_only_after_the_cleanup_of_its_client():
    cluster, orphans = failed(ServiceCluster, clients=20)
    run_until(cluster, "client-imported", len(orphans))
    cluster.hosts["g1"].power_on()
    cluster.run_for(5 * SECOND_NS)
    clients = cluster.hosts["g1"].process.core._clients
    assert clients.count_armed() == {"g2": 40}
    record = clients._parts.store.get(next(iter(clients._parts.store.clients())))
    clients._parts.removals.release(record)
    assert clients.count_armed() == {"g2": 39}
    clients._parts.removals.removed(record.client, ())
    assert clients.count_armed() == {"g2": 40}


def test_failback_waits_for_a_gateway_that_is_still_recalling_its_records(monkeypatch):
    cluster, orphans = failed(clients=2, return_after_ns=3 * SECOND_NS)
    run_until(cluster, "client-imported", len(orphans))
    with monkeypatch.context() as slow:
        # Each request gets an empty page, and is followed by another.
        slow.setattr(RecoverySource, "_part_for", lambda self, owner, shard: ([], shard + 1))
        slow.setattr(RecoveryRequester, "take_questions", _once_a_second(RecoveryRequester.take_questions))
        cluster.hosts["g1"].power_on()
        cluster.run_for(8 * SECOND_NS)
        assert not cluster.trace.counts["client-handed-over"]
    run_until(cluster, "client-handed-over", len(orphans))


def _once_a_second(take_questions):
    def slowly(requester, *, now_ns):
        for request in requester._requests.values():
            request.due_ns = request.due_ns or now_ns + SECOND_NS
        return take_questions(requester, now_ns=now_ns)

    return slowly
