"""The operator's edits cost no client a session that its twin at a plain gateway keeps."""

import pytest

from sim.engine.virtual_clock import SECOND_NS
from sim.judge.fates import Fate
from sim.judge.play import play

PAIR = "g2 c1; 0 service lan; 0 quirk c1 host; 0 quirk c1 no-dpd"
LONG = "rekey_time=900 over_time=90 rand_time=0 child.rekey_time=800 child.life_time=880 child.rand_time=0"
SHORT = "rekey_time=30 over_time=10 rand_time=0 child.rekey_time=30 child.life_time=40 child.rand_time=0"
OFF = "rekey_time=0 child.rekey_time=0 child.life_time=0"
MOVES = {"drain": "drain g1 +9000", "power cut": "crash g1 +9000", "charon's crash": "charon g1 +1000"}


def times_s(outcome, text):
    """When the mesh's trace has had this note, from the client's login."""
    notes = [each for each in outcome.cluster.trace.notes if each.node != "twin"]
    began_ns = next(each.at_ns for each in notes if "client-connected" in each.text)
    return [(each.at_ns - began_ns) / SECOND_NS for each in notes if text in each.text]


def assert_kept(outcome):
    assert not outcome.problem
    assert not times_s(outcome, "gave-up") + times_s(outcome, "reconnects")


@pytest.mark.parametrize("before", [LONG, OFF])
@pytest.mark.parametrize("move", MOVES)
def test_shorter_lifetimes_count_only_from_the_move(before, move):
    edit = f"0 lifetimes c1 {before}; 45000 load c1 {SHORT}"
    assert_kept(play(f"{PAIR}; {edit}; 50000 sleep c1 +24000; 52000 {MOVES[move]}; 100000 end"))


@pytest.mark.parametrize("after", [LONG, OFF])
def test_no_edit_lengthens_a_lifetime(after):
    edit = f"0 lifetimes c1 {SHORT}; 5000 load c1 {after}"
    outcome = play(f"{PAIR}; {edit}; 15000 drain g1 +9000; 45000 end")
    assert_kept(outcome)
    assert all(29 < times_s(outcome, each)[0] < 33 for each in ("ike-rekey", "child-rekey"))


def test_saved_file_ends_nothing():
    edit = f"0 lifetimes c1 {LONG}; 5000 save c1 {SHORT} child.inactivity=5"
    outcome = play(f"{PAIR}; {edit}; 1000 idle c1 +70000; 15000 drain g1 +9000; 75000 end")
    assert_kept(outcome)
    assert not times_s(outcome, "inactivity of") + times_s(outcome, "expiry")


def test_loaded_inactivity_applies_after_a_move():
    outcome = play(
        f"{PAIR}; 0 lifetimes c1 {LONG} child.inactivity=25; 9000 idle c1 +60000; 10000 drain g1 +9000"
    )
    assert not outcome.problem
    assert times_s(outcome, "inactivity of")


def test_sleeper_that_misses_the_new_owners_shorter_rekey_fares_like_a_twin_with_that_rekey():
    edit = f"0 lifetimes c1 {LONG}; 5000 load c1 {SHORT}"
    outcome = play(f"{PAIR}; {edit}; 10000 sleep c1 +230000; 15000 drain g1 +9000")
    assert not outcome.problem
    assert times_s(outcome, "rekey of c1")[0] > 44
    assert outcome.fates == {"c1": Fate.RECONNECTED}


@pytest.mark.parametrize("tuning", ["4000 180 3", "2000 150 2", "1000 150 1"])
@pytest.mark.parametrize("asleep_ms", [4_000, 7_800])
def test_extra_rekey_of_a_child_sa_spares_a_sleeper(tuning, asleep_ms):
    tuned = f"0 lifetimes c1 {LONG}; 0 retransmit {tuning}; 5000 crash g1 +9000"
    assert_kept(play(f"{PAIR}; {tuned}; {asleep_ms} sleep c1 +9000; {asleep_ms + 11_000} sleep c1 +60000"))


def test_ike_sa_keeps_its_short_retransmissions_when_they_are_restored():
    tuned = f"0 lifetimes c1 {LONG}; 0 retransmit 2000 150 2; 4000 sleep c1 +26000; 5000 crash g1 +9000"
    restored = "9000 retransmit 4000 180 5; 20000 leave g2 +1000"
    assert_kept(play(f"{PAIR}; {tuned}; {restored}; 32000 sleep c1 +40000"))


@pytest.mark.parametrize("tuning", ["4000 180 3", "2000 150 2"])
def test_extra_rekey_of_an_ike_sa_spares_a_sleeper(tuning):
    """Without its record, the IKE_SA is rekeyed after 20 s. The client falls asleep just before that."""
    tuned = f"0 lifetimes c1 rekey_time=400; 0 retransmit {tuning}; 100 charon g1 +800; 0 nostore"
    restarts = f"{PAIR}; {tuned}; 12000 leave g1 +1000; 12000 leave g2 +1000"
    awake = play(f"{restarts}; 30000 end")
    asked_ms = 12_000 + int(
        1_000 * (times_s(awake, "ike-rekey of")[0] - times_s(awake, "gossipsa-killed")[0])
    )
    outcome = play(f"{restarts}; {asked_ms - 300} sleep c1 +60000")
    assert_kept(outcome)
    assert outcome.cluster.trace.counts["client-ahead"]


@pytest.mark.parametrize("entry", ["load c9 rekey_time=5", "save c1 rekey=5", "retransmit 4000"])
def test_wrong_edits_are_refused(entry):
    assert "after `load` or `save`" in play(f"g2 c1; 0 lifetimes all; 1 {entry}").problem
