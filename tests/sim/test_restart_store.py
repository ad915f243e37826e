"""Restarts of gossipsa in which only the restart store has a client's newest record, or a stale one."""

import pytest

from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.judge.play import judge

LAN = "g2 c1; 0 service lan; 0 quirk c1 no-dpd"
UNCOPIED = "0 cutoff g1 stream +1500; 100 rekey c1 ike"


def events_of(text, fate=Fate.SERVED):
    outcome, causes = judge(parse_schedule(text), 1)
    assert (outcome.violation, causes, outcome.fates) == (None, {}, {"c1": fate})
    return [note.text.split()[0] for note in outcome.cluster.trace.notes]


@pytest.mark.parametrize(("store", "rekeys"), [("", 0), ("wipe", 1)])
def test_single_gateway_needs_a_rekey_only_without_the_store(store, rekeys):
    assert events_of(f"g1 c1; 500 kill g1 {store} +1000").count("client-rekeyed") == rekeys


@pytest.mark.parametrize(("absence", "rekeys"), [("stall", 0), ("crash", 1)])
def test_returning_standby_needs_a_rekey_only_if_it_has_lost_its_lanes(absence, rekeys):
    events = events_of(f"{LAN}; 500 {absence} g2 +6000; 520 kill g1 +500; 16000 ask c1")
    assert events.count("client-rekeyed") == rekeys


def test_sleeper_moves_after_a_restart_without_a_replica():
    events_of(f"{LAN}; 0 crash g2 +3000; 0 sleep c1 +8000; 500 kill g1 +2000; 3000 drain g1 +9000")


def test_record_is_not_used_once_charon_has_lost_the_client():
    outcome, _ = judge(parse_schedule("g1 c1; 500 kill g1 +2000; 1000 charon g1 +500"), 1)
    assert not outcome.cluster.hosts["g1"].restart_store.readable()
    assert "client-adopted" not in [note.text.split()[0] for note in outcome.cluster.trace.notes]


@pytest.mark.parametrize(
    "meanwhile",
    ["2000 rekey c1 esp", "2000 rekey c1 ike", "2000 drain g1 +2000", "4000 cutoff g1 mesh +4000"],
)
def test_stale_store_costs_no_session(meanwhile):
    events_of(f"{LAN}; 500 kill g1 rollback +500; {meanwhile}; 5000 kill g1 +500; 16000 crash g1 +3000")


@pytest.mark.parametrize(
    "faults",
    [
        "500 kill g1 rollback +500; 2000 terminate c1 force; 5000 kill g1 +500",
        "500 leave g1 +5000; 2000 disconnect c1 g2",
        "500 leave g1 +3000; 2000 disconnect c1 g2; 3000 cutoff g1 mesh +6000",
        f"{UNCOPIED}; 1000 leave g1 +3000; 2000 disconnect c1 g2",
        f"{UNCOPIED}; 1000 leave g1 +3000; 2000 terminate c1 force; 9000 crash g1 +3000",
    ],
)
def test_inherited_record_revives_no_session(faults):
    events_of(f"{LAN}; {faults}", Fate.TERMINATED)


def test_termination_behind_a_partition_holds_after_a_restart_of_the_new_owner():
    faults = "500 unplug g1 +12000; 4000 kill g2 +1000; 7000 oneway g2 c1 ike +3000; 7500 terminate c1 force"
    events_of(f"g2 c1; 0 service lan; {faults}", Fate.TERMINATED)
