"""The core keeps running counts or works in slices, so that no timer and no status walks all clients."""

from collections import Counter
from itertools import batched

import pytest

import gossipsa.core
from gossipsa.core.gateway import Gateway
from gossipsa.core.model.inputs import CountersRead
from gossipsa.core.replication import audit
from sim.addresses.service_cluster import ServiceCluster
from sim.campaigns.standard import run_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.faults.schedule import parse_schedule
from sim.world.cluster import ClusterSettings
from tests.walks import Walks

CLIENTS = 300


@pytest.mark.parametrize("has_failed_over", [False, True])
def test_no_run_and_no_status_walks_all_clients(monkeypatch, has_failed_over):
    # Slices must be smaller than this gateway.
    monkeypatch.setattr(audit, "_RECORDS_A_QUESTION_MAX", 64)
    found, handle_all = [], Gateway.handle_all
    walks = Walks(gossipsa.core, CLIENTS - 10, found.append)

    def watched(core, events, *, now_ns):
        effects = ()
        for event in events:
            # The daemon also passes a reading on in parts.
            is_reading = isinstance(event, CountersRead)
            parts = batched(event.counters if is_reading else (), 128, strict=False)
            for part in [CountersRead(counters=each) for each in parts] or [event]:
                walks.before_task_step()
                effects += handle_all(core, [part], now_ns=now_ns)
        walks.before_task_step()
        return effects

    settings = ClusterSettings(
        gateways=2,
        clients=2 * CLIENTS,
        packet_interval_ns=30 * SECOND_NS,
        peer_check_interval_ns=30 * SECOND_NS,
        connect_after_ns=2 * SECOND_NS,
        is_watched=False,
    )
    monkeypatch.setattr(Gateway, "handle_all", watched)
    cluster = ServiceCluster(settings, seed=1)
    cluster.start()
    cluster.run_for(8 * SECOND_NS)
    if has_failed_over:
        Faults(cluster).crash_host("g1")
        cluster.run_for(40 * SECOND_NS)
    walks.start()
    try:
        cluster.run_for(65 * SECOND_NS)
        walks.before_task_step()
        status = cluster.hosts["g2"].process.core.status(now_ns=cluster.clock.now_ns, with_clients=False)
        known = list(found)
        walks.before_task_step()
        cluster.hosts["g2"].process.core.inspection.site_connections()
    finally:
        walks.stop()
    assert sum(each.clients or 0 for each in status.addresses) == CLIENTS * (1 + has_failed_over)
    assert not known, "\n".join(known)
    assert "site_connections" in found[0], "a real walk is found"


@pytest.mark.parametrize(
    "schedule",
    [
        "g3 c6; 0 service lan; 500 crash g1 +3000; 9000 crash g2 +2000",
        "g4 c6; 0 service lan; 500 drain g1 +6000; 2000 crash g3 +2000",
    ],
)
def test_running_counts_of_standbys_are_exact_after_every_run(monkeypatch, schedule):
    handle_all, seen = Gateway.handle_all, set()

    def compared(core, events, *, now_ns):
        effects, replicator = handle_all(core, events, now_ns=now_ns), core._replicator
        seen.update(owned.record.state.ike_sa.local.address for owned in replicator.owned())
        for address in seen:
            records = list(replicator.owned_at(address))
            able = (it.gateway for each in records for it in each.standbys() if not each.is_endangered_at(it))
            assert replicator.count_at(address) == (len(records), Counter(able))
        return effects

    monkeypatch.setattr(Gateway, "handle_all", compared)
    assert run_schedule(parse_schedule(schedule), 1).violation is None
    assert seen
