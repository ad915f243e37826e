"""A gateway that was out of the mesh while its client moved lets go of it, whoever has the client by then."""

import pytest

from sim.campaigns.standard import run_schedule
from sim.checkers.servability import has_another_ike_sa
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.faults.schedule import parse_schedule
from sim.judge.play import play
from sim.world.client import Client
from sim.world.cluster import Cluster, ClusterSettings

pytestmark = pytest.mark.usefixtures("standby")


class IdleClient(Client):
    """Answers, and sends nothing of its own but at first."""

    def send_data(self, serial: int) -> None:
        if self._clock.now_ns < 4 * SECOND_NS:
            super().send_data(serial)


def _run(seed: int, *, takers: int) -> Cluster:
    """g1 loses everybody, and its gossipsa dies; takers follow each other; then g1 starts anew."""
    settings = ClusterSettings(gateways=3, clients=1, peer_check_interval_ns=60 * SECOND_NS)
    cluster = Cluster(settings, seed=seed, make_client=IdleClient)
    faults = Faults(cluster)
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    cuts = faults.partition(["g1"], ["g2", "g3", "c1"])
    faults.kill_gossipsa("g1")
    cluster.run_for(10 * SECOND_NS)
    for _ in range(takers - 1):
        faults.crash_host(cluster.gateway_of(cluster.clients["c1"]).name)
        cluster.run_for(10 * SECOND_NS)
    faults.repair(cuts)
    faults.start_gossipsa("g1")
    cluster.run_for(12 * SECOND_NS)
    return cluster


@pytest.mark.parametrize("takers", [1, 2])
@pytest.mark.parametrize("seed", range(3))
def test_restarted_gateway_lets_go_of_an_idle_client_that_was_taken_from_it(seed: int, takers: int) -> None:
    cluster = _run(seed, takers=takers)
    (client,) = cluster.clients.values()
    owner, former = cluster.gateway_of(client), cluster.hosts["g1"]
    assert owner is not former
    assert cluster.records()["c1"][owner.name].role == "owner"
    assert client.inner_address in owner.kernel.routes()
    assert former.ike_daemon is not None
    assert not list(former.ike_daemon)
    assert former.kernel.routes() == ()


def test_resumed_gateway_does_not_yield_before_its_ike_daemon_reports_a_rekey() -> None:
    schedule = parse_schedule("g3 c1; 0 share off; 0 defer off; 1000 suspend g1 +1000; 1200 rekey c1 ike")
    outcome = run_schedule(schedule, 15)
    client = outcome.cluster.clients["c1"]
    assert outcome.violation is None
    assert not has_another_ike_sa(outcome.cluster.gateway_of(client), client)


@pytest.mark.parametrize("cut_ms", [915, 1100])
def test_requests_of_an_owner_that_was_cut_off_during_a_repair_end_no_session(cut_ms):
    """The phone wakes, and g2 begins to fill its message IDs. g2 is back before it learns of the move."""
    phone = "0 quirk c1 android; 0 quirk c1 nat; 0 sleep c1 +9000"
    schedule = f"g2 c1; 0 service lan; 500 drain g1 +9000; {phone}; 9085 divide g2|g1,c1 +{cut_ms}"
    assert not play(schedule, seed=347).problem


def test_reboot_of_a_former_owner_that_has_let_go_leaves_a_sleeper_alone():
    outcome = play(
        "g2 c1; 0 service lan; 0 quirk c1 host; 500 drain g1 +12000; 3000 sleep c1 +12000; 4000 ask c1; "
        "5000 crash g1 +2000"
    )
    assert not outcome.problem
    assert not [each for each in outcome.cluster.trace.notes if each.text.startswith("handover-failed")]
