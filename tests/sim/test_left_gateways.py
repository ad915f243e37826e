"""A gateway that says goodbye: nobody takes its clients, nobody waits for it, and its copies have an end."""

import pytest

from gossipsa.core.model import effects
from gossipsa.core.model.settings import TakeoverSettings
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.driver import Driver

pytestmark = pytest.mark.usefixtures("standby")

HOLD = TakeoverSettings(hold_ns=4 * SECOND_NS)


def _start(takeover: TakeoverSettings, *, make_driver: type[Driver] = Driver) -> tuple[Cluster, Faults]:
    cluster = Cluster(
        ClusterSettings(gateways=4, clients=4, takeover=takeover), seed=1, make_driver=make_driver
    )
    faults = Faults(cluster)
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    return cluster, faults


def _roles(cluster: Cluster, client: str) -> list[str]:
    return sorted(entry.role for entry in cluster.records()[client].values())


def test_copies_of_a_gateway_that_stays_away_are_dropped_after_the_hold_time() -> None:
    cluster, faults = _start(HOLD)
    faults.leave("g1", 60 * SECOND_NS)
    cluster.run_for(3 * SECOND_NS)
    assert _roles(cluster, "c1") == ["replica", "replica"]
    cluster.run_for(2 * SECOND_NS)
    assert _roles(cluster, "c1") == []
    assert cluster.serves(cluster.hosts["g1"], cluster.clients["c1"])
    assert _roles(cluster, "c2") == ["owner", "replica", "replica"]


def test_gateway_that_is_back_in_time_has_its_clients_and_copies_again() -> None:
    cluster, faults = _start(HOLD)
    faults.leave("g1", 2 * SECOND_NS)
    cluster.run_for(12 * SECOND_NS)
    assert _roles(cluster, "c1") == ["owner", "replica", "replica"]
    assert not any("copies-expired" in note.text for note in cluster.trace.notes)


def test_gateway_that_was_suspected_before_it_left_is_probed_slowly_and_keeps_its_client() -> None:
    asked = []

    class Noting(Driver):
        def probe_ike(self, effect: effects.ProbeIke) -> None:
            asked.append(effect)
            super().probe_ike(effect)

    cluster, faults = _start(TakeoverSettings(), make_driver=Noting)
    cuts = faults.partition(["g1"], ["g2", "g3", "g4"])
    cluster.run_for(300 * MILLISECOND_NS)
    faults.repair(cuts)
    faults.leave("g1", 60 * SECOND_NS)
    cluster.run_for(SECOND_NS)
    assert asked
    asked.clear()
    cluster.run_for(5 * SECOND_NS)
    assert 0 < len(asked) <= 2 * 11
    assert cluster.gateway_of(cluster.clients["c1"]).name == "g1"


@pytest.mark.installs_singly
def test_taker_that_leaves_is_followed_by_the_next_one_at_once() -> None:
    cluster, faults = _start(TakeoverSettings())
    cuts = faults.partition(["c1"], list(cluster.hosts))
    faults.crash_host("g1")
    cluster.run_for(2 * SECOND_NS)
    (standby,) = [name for name, entry in cluster.records()["c1"].items() if entry.role == "redirecting"]
    faults.leave(standby, 60 * SECOND_NS)
    faults.repair(cuts)
    cluster.run_for(2 * SECOND_NS)
    assert "owner" in _roles(cluster, "c1")
