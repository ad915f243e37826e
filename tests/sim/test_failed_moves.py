"""A move that fails costs no session: the former owner takes its clients back, although it is drained."""

import errno
from itertools import product

import pytest

from gossipsa.backends.memory.sad import Operation
from gossipsa.core.model.end_reasons import EndReason
from sim.addresses.service_cluster import ServiceCluster
from sim.checkers import Checker, Patience
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.judge.fates import Fate, find_fates
from sim.judge.play import play
from sim.world.cluster import ClusterSettings

LAN, ROUTE, REDIRECT = "0 service lan;", "0 service route;", ""


def long(*values):
    return pytest.param(*values, marks=pytest.mark.long)


class Drain(Checker):
    """Notes whether g1 reports its drain as finished, and who serves c1 at its end."""

    def __init__(self, cluster):
        super().__init__(cluster, Patience())
        self.has_finished, self.gateway = False, None

    def sample(self):
        cluster, client = self.cluster, self.cluster.clients.get("c1")
        status = cluster.statuses().get("g1")
        if status is None or not status.draining:
            return
        is_imported = (known := cluster.gateway_side(client)) is not None and not known.session.is_passive
        has_traffic = self.now_ns - client.served_ns < 2 * SECOND_NS
        self.gateway = cluster.gateway_of(client).name if is_imported and has_traffic else None
        self.has_finished |= any(note.text == "drained" and note.node == "g1" for note in cluster.trace.notes)


def drained(schedule, *, for_ms=9_000, seed=2, **planted):
    """Drain g1. Return who serves c1 before the drain ends, and whether g1 reported it as finished."""
    watchers = []

    def watch(cluster):
        watchers.append(Drain(cluster))
        return watchers[0]

    outcome = play(f"{schedule}; 500 drain g1 +{for_ms}", seed, make_watchers=(watch,), **planted)
    assert not outcome.problem
    assert set(outcome.fates.values()) == {Fate.SERVED}
    return watchers[0].gateway, watchers[0].has_finished


@pytest.mark.parametrize(
    ("method", "fault"),
    [
        (LAN, "0 interrupt g2 import 1 crash"),
        (LAN, "0 interrupt g2 import 1 hang"),
        (REDIRECT, "0 interrupt g2 activate 1 hang"),
        (ROUTE, "0 quirk c1 no-rekey; 300 crash g2"),
        long(LAN, "300 crash g2"),
        long(LAN, "0 interrupt g2 activate 1 hang"),
        long(LAN, "620 crash g2"),
        long(LAN, "0 interrupt g2 import 4 charon"),
        long(LAN, "0 defer off; 400 hang g2"),
        long(ROUTE, "0 interrupt g2 import 1 crash"),
        long(REDIRECT, "0 interrupt g2 activate 1 crash"),
        long(REDIRECT, "0 interrupt g2 activate 1 charon"),
    ],
)
def test_clients_return_from_a_target_that_stays_down(method, fault):
    assert drained(f"g2 c3; {method} {fault} +10000") == ("g1", False)


@pytest.mark.parametrize(
    ("method", "fault"),
    [
        (LAN, "0 interrupt g2 import 4 kill"),
        long(LAN, "400 kill g2"),
        long(LAN, "0 interrupt g2 import 1 kill"),
        long(LAN, "0 defer off; 0 interrupt g2 install 3 kill"),
        long(ROUTE, "620 kill g2"),
        long(REDIRECT, "0 interrupt g2 activate 1 kill"),
    ],
)
def test_drain_outlasts_a_restart_of_gossipsa_on_the_target(method, fault):
    for_ms = 9_000 if method else 40_000
    assert drained(f"g2 c3; {method} {fault} +1000", for_ms=for_ms) == ("g2", True)


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_client_that_refuses_rekeys_outlasts_such_a_restart(seed):
    assert drained(f"g2 c3; {LAN} 0 quirk c1 no-rekey; 620 kill g2 +1000", seed=seed) == ("g2", True)


@pytest.mark.parametrize("method", [LAN, long(REDIRECT)])
def test_former_owner_that_is_no_replica_outlives_all_that_are(method):
    faults = "0 interrupt any activate 1 charon +9000; 2000 crash g2 +9000; 2000 crash g3 +9000"
    assert drained(f"g3 c1; {method} {faults}") == ("g1", False)


@pytest.mark.parametrize("hang_ms", [4_400, long(4_500), long(4_600), long(20_000)])
def test_resumed_charon_does_not_answer_the_rekey_of_a_client_that_has_moved(hang_ms):
    assert not play(f"g2 c1; 500 hang g1 +{hang_ms}; 700 rekey c1 ike", 801).problem


def refusing(*, quiet=False):
    """A pair with a service address, whose standby cannot block traffic, and so cannot import a client."""
    cluster = ServiceCluster(ClusterSettings(gateways=2, clients=0, is_watched=False, quiet=quiet), seed=1)
    cluster.start()
    cluster.run_for(4 * SECOND_NS)
    cluster.connect("c1", 1, cluster.hosts["g1"])
    cluster.run_for(2 * SECOND_NS)
    Faults(cluster).refuse("g2", Operation.BLOCK_OUTBOUND, errno.ENOMEM, 1_000)
    return cluster


def test_address_returns_once_from_a_target_that_cannot_import(standby):
    cluster = refusing()
    Faults(cluster).drain("g1")
    cluster.run_for(3 * SECOND_NS)
    assert cluster.hosts["g1"].process.core.unconfirmed_moves == 1
    cluster.run_for(40 * SECOND_NS)
    assert find_fates(cluster) == {"c1": Fate.SERVED}
    assert cluster.gateway_of(cluster.clients["c1"]).name == "g1"
    assert (cluster.trace.counts["address-left"], cluster.trace.counts["drained"]) == (2, 0)


def test_survivor_retries_an_import_until_it_succeeds():
    cluster = refusing(quiet=True)
    cluster.hosts["g1"].power_off()
    cluster.run_for(70 * SECOND_NS)
    assert cluster.trace.counts["client-not-imported"] == 1
    cluster.hosts["g2"].refusals.clear()
    cluster.run_for(10 * SECOND_NS)
    assert find_fates(cluster) == {"c1": Fate.SERVED}


def test_survivor_takes_a_client_over_again_whose_import_has_cost_it_its_sas():
    cluster = refusing()
    cluster.hosts["g2"].refusals.clear()
    cluster.hosts["g1"].power_off()
    while not cluster.trace.counts["client-moved"]:
        cluster.run_for(SECOND_NS // 1_000)
    Faults(cluster).refuse("g2", Operation.ADD_SAS, errno.ENOMEM, 1_000)
    cluster.run_for(3 * SECOND_NS)
    assert cluster.trace.counts["client-not-imported"] == 1
    cluster.hosts["g2"].refusals.clear()
    assert find_fates(cluster) == {"c1": Fate.SERVED}


def test_rekey_that_is_due_while_charon_hangs_follows_when_it_resumes():
    outcome = play("g2 c1; 500 drain g1 +9000; 700 hang g2 +6000", seed=966)
    assert not outcome.problem
    assert outcome.cluster.trace.counts["client-rekeyed"]
    assert not outcome.cluster.trace.counts["rekey-refused"]


def test_rekey_that_charon_misses_before_its_hang_is_noticed_is_requested_again():
    outcome = play("g2 c1; 0 quirk c1 no-dpd; 500 drain g1 +9000; 5300 hang g2 +1867", seed=1800100043)
    assert not outcome.problem
    assert outcome.cluster.trace.counts["rekey-refused"]
    assert outcome.cluster.trace.counts["client-rekeyed"]


def test_a_client_that_no_gateway_can_import_is_reported_as_told_to_reconnect():
    cluster = refusing()
    for name, operation in product(cluster.hosts, (Operation.BLOCK_OUTBOUND, Operation.ADD_SAS)):
        Faults(cluster).refuse(name, operation, errno.ENOMEM, 1_000)
    Faults(cluster).drain("g1")
    cluster.run_for(25 * SECOND_NS)
    assert find_fates(cluster) == {"c1": Fate.LOST_SESSION}
    (gone,) = (each.text for each in cluster.trace.notes if each.text.startswith("client-gone"))
    assert EndReason.NOT_IMPORTED.text in gone
