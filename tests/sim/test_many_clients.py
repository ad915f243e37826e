"""Very many clients: silent ones keep nobody waiting, and no run of the core is about all of them."""

from collections import Counter

import pytest

from gossipsa.core.failover.state.states import State
from gossipsa.core.gateway import Gateway
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.core.timers import BACKLOG_AT_ONCE
from sim.addresses.service_cluster import ServiceCluster
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings

CLIENTS = 300
SLOTS = 16


def settled(make_cluster, *, gateways=2, takeover=None, arms=True, **parts):
    """Gateways with equally many clients."""
    settings = ClusterSettings(
        gateways=gateways,
        clients=2 * CLIENTS,
        packet_interval_ns=2 * SECOND_NS,
        peer_check_interval_ns=600 * SECOND_NS,
        connect_after_ns=2 * SECOND_NS,
        is_watched=False,
        arms=arms,
        takeover=takeover or TakeoverSettings(installs_at_once_max=SLOTS),
    )
    cluster = make_cluster(settings, seed=1, **parts)
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    return cluster, [name for name, gateway in cluster.started_at.items() if gateway == "g1"]


@pytest.mark.parametrize("one_answers_of", [2, 5])
def test_clients_that_answer_do_not_wait_for_those_that_do_not(one_answers_of):
    cluster, orphans = settled(Cluster)
    faults, reachable = Faults(cluster), orphans[::one_answers_of]
    faults.cut_clients("g2", [name for name in orphans if name not in reachable])
    faults.crash_host("g1")
    # If each silent one kept its slot for three calls, that would take 10 s and 16 s.
    cluster.run_for(7 * SECOND_NS)
    assert {cluster.gateway_of(cluster.clients[name]).name for name in reachable} == {"g2"}


def test_clients_of_an_address_that_is_passed_on_are_let_go_and_claimed_some_at_a_time():
    most = Counter()

    class Watched(Gateway):
        def handle(self, event, *, now_ns):
            before = self._counts["client-released"]
            effects = super().handle(event, now_ns=now_ns)
            counts = self._clients._parts.contexts.counts
            most["released"] = max(most["released"], self._counts["client-released"] - before)
            most["claimed"] = max(most["claimed"], counts[State.CLAIMING] + counts[State.QUEUED])
            return effects

    cluster, passed = settled(ServiceCluster, arms=False, make_core=Watched)
    Faults(cluster).drain("g1")
    cluster.run_for(10 * SECOND_NS)

    assert all(cluster.serves(cluster.hosts["g2"], cluster.clients[name]) for name in passed)
    assert 0 < most["released"] <= BACKLOG_AT_ONCE < CLIENTS
    assert 0 < most["claimed"] <= 2 * SLOTS


@pytest.mark.long
def test_claims_and_announcements_cover_many_clients_in_each_message(monkeypatch):
    sent = Counter()
    send = Outbox.send

    def counting(self, to, message):
        sent[type(message).__name__] += 1
        send(self, to, message)

    cluster, orphans = settled(Cluster, gateways=3, takeover=TakeoverSettings(), arms=False)
    monkeypatch.setattr(Outbox, "send", counting)
    Faults(cluster).crash_host("g1")
    cluster.run_for(4 * SECOND_NS)

    assert {cluster.gateway_of(cluster.clients[name]).name for name in orphans} <= {"g2", "g3"}
    assert 0 < sent["Claim"] == sent["AnswerClaims"] <= len(orphans) // 10
    assert sent["AnnounceOwnership"] <= len(orphans) // 10
