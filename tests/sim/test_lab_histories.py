"""Histories that the chaos lab drew, as schedules."""

import struct

import pytest

from gossipsa.core.model.inputs import StopDrainRequested
from sim.campaigns.standard import prepare_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.world.habits import Lull
from tests.releases.earlier_cores import latest_on
from tests.sim.test_quiet_clients import QUIET, after, events_of, receives


@pytest.mark.parametrize("after_ms", [0, 200])
def test_a_drain_that_begins_as_the_holder_dies_does_not_strand_its_clients(after_ms):
    faults = f"500 crash g1 +30000; {500 + after_ms} drain g2 +30000"
    assert receives(after(4, f"g2 c1; 0 service lan; 0 share; {faults}"))


@pytest.mark.parametrize("fault", ["unplug", "pause"])
@pytest.mark.parametrize(
    "mesh",
    ["g2 c2; 0 service lan", "g3 c3; 0 service lan", "g2 c3; 0 service lan; 0 sleep c1 +40000", "g3 c3"],
)
def test_a_returning_owner_does_not_revive_a_session_that_has_ended_elsewhere(mesh, fault):
    cluster = after(25, f"{mesh}; 0 share; {QUIET}; 500 {fault} g1 +12000; 9000 terminate c1; 30000 ask c2")
    assert {len(each.clients) for each in cluster.statuses().values()} == {len(cluster.clients) - 1}


@pytest.mark.parametrize(("seconds", "is_hidden"), [(0.2, False), (8.6, True), (15, False)])
def test_a_roaming_client_cannot_switch_to_the_gateways_own_address_as_a_switch_returns(seconds, is_hidden):
    cluster = after(seconds, "g2 c1; 0 service lan; 0 share; 500 switch +8000; 20000 ask c1")
    host, spis = cluster.hosts["g1"], cluster.clients["c1"].session.state.ike_sa.spis
    probe = struct.pack("!8s8s4BII", spis.initiator, spis.responder, 46, 0x20, 37, 0x08, 5, 28)
    assert host.ike_filter.drops(probe, host.ike_address) == is_hidden


@pytest.mark.parametrize("wakes_s", [8, 22], ids=["during-the-reclaim", "after-it"])
def test_a_sleeper_leaves_a_faulty_gateway_soon_after_it_wakes(wakes_s):
    faults = f"0 sleep c1 +{wakes_s}000; 500 break g1 link +60000"
    cluster = after(wakes_s + 7, f"g2 c1; 0 share; {QUIET}; {faults}")
    assert cluster.gateway_of(cluster.clients["c1"]).name == "g2"


def test_a_sleeper_that_just_misses_its_last_redirect_waits_for_one_retry_interval():
    cluster = after(42, f"g2 c1; {QUIET}; 0 sleep c1 +11500; 500 crash g1 +60000")
    assert cluster.trace.counts["client-held"] == 1
    assert cluster.gateway_of(cluster.clients["c1"]).name == "g2"


def test_a_session_that_ended_at_an_earlier_release_stays_ended_when_that_gateway_dies():
    faults = "500 drain g1 +3000; 7000 terminate c1; 10000 crash g2 +9000"
    events_of(f"g2 c1; 0 service lan; {QUIET}; {faults}", Fate.TERMINATED, make_core=latest_on("g2"))


def test_a_client_that_only_receives_is_protected_again_after_gossipsa_has_restarted_everywhere():
    client = f"{QUIET}; 0 quirk c1 no-path-test; 0 receive c1 +60000"
    cluster = after(30, f"g2 c1; 0 service lan; {client}; 5000 kill g1 +2000; 5000 kill g2 +2000")
    assert [each.children for each in cluster.statuses()["g2"].clients] == [1]


@pytest.mark.parametrize("fault", ["kill", "leave"])
def test_a_drain_does_not_pass_the_address_to_a_gateway_that_is_still_starting(fault):
    faults = f"500 {fault} g2 +3000; 2000 drain g1 +12000; 3000 charon g2 +2000"
    assert events_of(f"g2 c1; 0 service lan; {faults}")["address-left"] == 1


def stopping(text):
    """Run the drain before a stop of g1, which gives up after 10 s without progress."""
    run = prepare_schedule(parse_schedule(text), 2)
    for at_s, is_final in ((1, False), (11, True)):
        run.advance(at_s * SECOND_NS)
        run.stage.cluster.hosts["g1"].process.feed(StopDrainRequested(draining=True, is_final=is_final))
    run.advance(12 * SECOND_NS)
    return run, run.stage.cluster


@pytest.mark.parametrize("stop", ["charon g1 +2000", "crash g1 +9000"])
@pytest.mark.parametrize("mesh", ["g2 c1", "g3 c1"])
def test_a_sleeper_is_left_to_the_standbys_before_charon_stops(mesh, stop):
    run, cluster = stopping(f"{mesh}; {QUIET}; 500 sleep c1 +30000; 12500 {stop}; 70000 ask c1")
    assert not cluster.statuses()["g1"].owned
    run.advance(65 * SECOND_NS)
    assert run.violation is None
    assert receives(cluster)


@pytest.mark.parametrize("habit", ["", "0 idle c1 +30000;"], ids=["talking", "idle"])
def test_a_client_that_no_redirect_reaches_is_left_to_charons_delete(habit):
    _, cluster = stopping(f"g2 c1; {QUIET}; 0 quirk c1 nat; {habit} 30000 ask c1")
    assert cluster.statuses()["g1"].owned


@pytest.mark.parametrize("silent_s", [0.8, 4.5], ids=["late", "retransmitted"])
def test_a_draining_gateway_does_not_freeze_a_client_before_its_last_ike_auth_response(silent_s):
    cluster = after(5, "g2 c1; 0 drain g1 +20000")
    host = cluster.hosts["g1"]
    cluster.connect("c2", 2, host).begin_lull(Lull.SLEEP)
    spis = cluster.clients["c2"].session.state.ike_sa.spis
    response = struct.pack("!8s8s4BII", spis.initiator, spis.responder, 46, 0x20, 35, 0x20, 1, 28)
    for _ in range(int(silent_s * 100)):
        cluster.run_for(SECOND_NS // 100)
        assert not host.ike_filter.drops(response, host.ike_address)
    cluster.clients["c2"].end_lull(Lull.SLEEP)
    cluster.run_for(2 * SECOND_NS)
    assert cluster.gateway_of(cluster.clients["c2"]).name == "g2"
