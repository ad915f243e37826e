"""A client's fate is reported as its user would see it, also when no checker objects."""

from __future__ import annotations

import pytest

from gossipsa.core.replication.store import RecordStore
from sim.__main__ import main
from sim.campaign import campaign, run_seed
from sim.cluster import Cluster, ClusterSettings
from sim.fates import Fate
from sim.reach import Cause, Reach
from sim.scenarios.scenario import WARM_UP_NS, with_fates
from sim.schedule import parse_schedule
from sim.standard import run_schedule

_ALL_CRASH = "g2 c1; 0 crash g1 +500; 0 crash g2 +500"


@pytest.mark.parametrize(
    ("schedule", "fate"),
    [
        ("g2 c1; 0 crash g1 +2000", Fate.SERVED),
        ("g2 c1; 0 reconnect c1 g2", Fate.RECONNECTED),
        (_ALL_CRASH, Fate.NO_TRAFFIC),
    ],
)
def test_fate_follows_from_the_faults(schedule: str, fate: Fate) -> None:
    assert with_fates(run_schedule(parse_schedule(schedule), 1)).fates == {"c1": fate}


def test_traffic_does_not_hide_a_lost_or_deaf_ike_sa() -> None:
    outcome = run_schedule(parse_schedule("g1 c3"), 1)
    host = outcome.cluster.hosts["g1"]
    host.kill_process()
    assert host.ike_daemon is not None
    known = {each.name: each for each in host.ike_daemon}
    host.ike_daemon.forget(known["c1"])
    known["c2"].session.activate(1_000)
    assert with_fates(outcome).fates == {"c1": Fate.NO_IKE_SA, "c2": Fate.UNANSWERED, "c3": Fate.SERVED}


@pytest.mark.parametrize(
    ("schedule", "cause"),
    [
        (_ALL_CRASH, Cause.POWER),
        ("g2 c1; 0 crash g1 +500; 0 kill g2 +500", Cause.RESTARTS),
        ("g2 c1; 0 tickets 0; 0 crash g1 +500; 0 kill g2 +500", Cause.RESTARTS),
    ],
)
def test_cause_tells_what_became_of_the_keys(schedule: str, cause: Cause) -> None:
    assert run_seed(1, draw=lambda _: parse_schedule(schedule)).causes == {"c1": cause}


def test_standby_that_drops_its_copy_has_no_excuse(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RecordStore, "put", lambda *_: None)
    reach = Reach()
    with reach.tapped():
        cluster = Cluster(ClusterSettings(gateways=2, clients=1), seed=1)
        cluster.start()
        cluster.run_for(WARM_UP_NS)
        cluster.hosts["g1"].power_off()
    assert reach.cause(cluster.clients["c1"]) is Cause.RACE


def test_campaign_reports_a_broken_client_that_the_checkers_excuse() -> None:
    said: list[str] = []
    assert campaign([1], jobs=1, draw=lambda _: parse_schedule(_ALL_CRASH), say=said.append) == 0
    assert said[0].startswith("seed 1 BROKEN c1: no traffic")
    assert said[2] == "clients: 0 served, 0 reconnected, 1 broken (1 no traffic)"


def test_lost_session_whose_keys_have_survived_fails_a_replay_and_a_campaign(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The client follows no redirect, and is told to reconnect. No checker objects to that."""
    schedule = "g2 c1; 0 quirk c1 no-mobike; 0 crash g1 +500"
    assert main(["replay", schedule, "--seed", "2"]) == 1
    assert "VIOLATED SessionsSurvive" in capsys.readouterr().out
    assert campaign([2], jobs=1, shrunk_max=0, draw=lambda _: parse_schedule(schedule)) == 1
