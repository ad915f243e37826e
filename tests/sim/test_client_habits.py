"""Simulated clients, NATs and charon behave at one faultless gateway as real ones do."""

import pytest

from gossipsa.ikev2.nat_detection import is_encapsulated
from sim.campaigns.standard import prepare_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.judge.play import play


def after(seconds, text):
    run = prepare_schedule(parse_schedule(text), 2)
    run.advance(int(seconds * SECOND_NS))
    assert run.violation is None
    return run.stage.cluster, run.stage.cluster.clients["c1"]


@pytest.mark.parametrize(
    ("entries", "receives", "answers"),
    [
        ("0 sleep c1 +9000", False, False),
        ("0 idle c1 +9000", False, True),
        ("0 receive c1 +9000", True, True),
        ("0 quirk c1 nat; 0 receive c1 rebind +9000", False, False),
    ],
)
def test_client_sends_no_traffic_in_a_lull(entries, receives, answers):
    cluster, client = after(3, f"g1 c1; {entries}; 500 ask c1")
    recently_ns = cluster.clock.now_ns - SECOND_NS
    assert client.heard_ns < recently_ns
    assert (client.received_ns > recently_ns) == receives
    assert (not cluster.gateway_side(client).session.sendings_since(0)) == answers


@pytest.mark.parametrize("has_charon", [True, False])
def test_only_charon_follows_a_new_nat_port(has_charon):
    fault = "" if has_charon else "0 charon g1 +9000"
    cluster, client = after(2, f"g1 c1; 0 quirk c1 nat; {fault}; 100 rebind c1")
    assert (cluster.clock.now_ns - client.received_ns < SECOND_NS) == has_charon


def test_nat_drops_a_redirect_from_another_address():
    cluster, _ = after(3, "g2 c1; 0 quirk c1 nat; 0 crash g1 +9000")
    assert cluster.trace.counts["takeover-begun"]
    assert not cluster.trace.counts["moved"]


@pytest.mark.parametrize(
    ("entries", "expected"), [("0 roam c1 nat", True), ("0 quirk c1 nat; 0 roam c1 public", False)]
)
def test_roaming_across_a_nat_changes_the_encapsulation(entries, expected):
    cluster, client = after(1, f"g1 c1; {entries}")
    assert is_encapsulated(cluster.gateway_side(client).state.ike_sa) == expected


def test_charon_gives_a_request_up_after_165_seconds():
    cluster, client = after(165, "g1 c1; 0 sleep c1 +200000; 0 ask c1")
    assert cluster.gateway_side(client)
    cluster.run_for(SECOND_NS)
    assert not cluster.gateway_side(client)


@pytest.mark.parametrize(("quirk", "survives"), [("android", False), ("no-dpd", True)])
def test_rekey_that_meets_androids_check_on_waking_costs_the_ike_sa(quirk, survives):
    cluster, client = after(1, f"g1 c1; 0 quirk c1 {quirk}; 0 sleep c1 +1000")
    cluster.stop_watching()
    session = cluster.gateway_side(client).session
    session.rekey_child(session.state.children[0].outbound_spi)
    cluster.run_for(SECOND_NS)
    assert bool(cluster.gateway_side(client)) == survives


def test_terminated_client_is_not_broken():
    outcome = play("g1 c1; 0 terminate c1")
    assert (outcome.problem, outcome.fates) == ("", {"c1": Fate.TERMINATED})


@pytest.mark.parametrize(("hang_ms", "owner"), [(1_000, "g1"), (3_000, "g1"), (6_000, "g2")])
def test_only_a_lasting_hang_moves_the_client(hang_ms, owner):
    cluster, client = after(6, f"g2 c1; 0 hang g1 +{hang_ms}")
    assert cluster.gateway_of(client).name == owner
