"""A client's fate is reported as its user would see it, also when no checker objects."""

import pytest

from sim.__main__ import main
from sim.campaigns.runner import campaign
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.scenarios.scenario import with_fates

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


def test_abandoned_connection_does_not_revive_the_one_that_was_ended() -> None:
    text = "g2 c1; 0 cutoff g1 all +3000; 100 reconnect c1 g2; 200 terminate c1 force"
    outcome = with_fates(run_schedule(parse_schedule(text), 1))
    assert outcome.cluster.serves(outcome.cluster.hosts["g1"], outcome.cluster.clients["c1"])
    assert outcome.fates == {"c1": Fate.TERMINATED}


def test_takeover_that_a_roaming_client_refuses_is_no_first_move() -> None:
    text = (
        "g3 c2; 0 service lan; 0 burst c2 1272269; 0 defer 4000; 0 quirk c1 android; 0 quirk c1 nat; "
        "0 quirk c2 nat; 0 forward 1; 4891 idle c1 +14794; 9835 pause g1 +1975; 10342 roam c1; "
        "11061 roam c1 public"
    )
    outcome = with_fates(run_schedule(parse_schedule(text), 1799118218))
    assert [
        note.text for note in outcome.cluster.trace.notes if note.node == "c1" and "moved" in note.text
    ] == [
        "moved from g1 to g3",
        "moved from g3 to g1",
    ]
    assert not outcome.problem


def test_repaired_message_id_gets_the_time_until_charons_next_retransmission() -> None:
    schedule = parse_schedule("g2 c1; 0 quirk c1 android; 2642 corrupt c1 id; 9809 sleep c1 +20917")
    assert with_fates(run_schedule(schedule, 1)).fates == {"c1": Fate.SERVED}


def test_campaign_reports_a_broken_client_that_the_checkers_excuse() -> None:
    said: list[str] = []
    assert campaign([1], jobs=1, draw=lambda _: parse_schedule(_ALL_CRASH), say=said.append) == 0
    assert said[0].startswith("seed 1 EXCUSED c1: no traffic (Records exist only in memory)")
    assert said[2] == "clients: 0 served, 0 reconnected, 1 broken (1 no traffic)"
    assert said[3].startswith("  Records exist only in memory: 1 of 1 runs")


def test_lost_session_whose_keys_have_survived_fails_a_replay_and_a_campaign(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The client follows no redirect, and is told to reconnect. No checker objects to that."""
    schedule = "g3 c1; 0 quirk c1 no-mobike; 0 crash g1 +500"
    assert main(["replay", schedule, "--seed", "2"]) == 1
    assert "VIOLATED SessionsSurvive" in capsys.readouterr().out
    assert campaign([2], jobs=1, shrunk_max=0, draw=lambda _: parse_schedule(schedule)) == 1
