"""To its timers, a moved client is one that never moved. Every run is judged beside a plain gateway."""

import pytest

from sim.engine.virtual_clock import SECOND_NS
from sim.judge.play import judge, play
from sim.life.campaign import draw_life_schedule

LAN = "g2 c1; 0 service lan"
LONG_CHILD = "0 lifetimes c1 child.rekey_time=40 child.life_time=600 child.rand_time=0"
SHORT_CHILD = "0 lifetimes c1 child.rekey_time=20 child.life_time=25"
REFUSER = "0 quirk c1 no-rekey"
SCHEDULES = {
    "moved client vanishes": (
        f"{LAN}; 0 lifetimes c1 child.rekey_time=30 child.life_time=205 child.rand_time=0; "
        "10000 drain g1 +5000; 12000 vanish c1"
    ),
    "key of a vanished client expires": f"{LAN}; {SHORT_CHILD}; 12000 vanish c1",
    "failback after a restart": (
        f"{LAN}; 0 lifetimes c1 rekey_time=60 over_time=30 rand_time=0; 3000 leave g1 +1000; "
        "32000 drain g1 +20000; 67000 drain g2 +20000; 110000 end"
    ),
    "hard lifetime without rekeys": (
        f"{LAN}; 0 lifetimes c1 child.rekey_time=0 child.life_time=60; 30000 drain g1 +5000; 100000 end"
    ),
    "counter is set back": f"{LAN}; 0 lifetimes all; 30000 corrupt c1 counter; 60000 end",
    "expired key is moved": f"{LAN}; {SHORT_CHILD}; 2000 vanish c1; 40000 drain g1 +9000",
    "expired key fails over": f"{LAN}; {SHORT_CHILD}; 2000 vanish c1; 40000 crash g1 +9000",
    "sleeper wakes during a deletion": (
        f"{LAN}; 0 quirk c1 no-dpd; 0 lifetimes c1 child.rekey_time=0 child.life_time=81; "
        "0 own-lifetimes c1 rekey_time=0 child.rekey_time=54 child.life_time=0; "
        "10000 drain g1 +5000; 25000 sleep c1 +125000; 250000 end"
    ),
    "phone wakes during an IKE rekey": (
        f"{LAN}; 0 quirk c1 android; 0 lifetimes c1 rekey_time=90 over_time=100 rand_time=0; "
        "1000 drain g1 +3000; 80000 sleep c1 +45000; 200000 end"
    ),
    "restored client is without a CHILD_SA for a moment": (
        f"{LAN}; 0 lifetimes c1 rekey_time=60 over_time=14 rand_time=0 child.rekey_time=0 "
        "child.life_time=40; 20000 charon g1 +1200; 100000 end"
    ),
    "client without a CHILD_SA is rekeyed": (
        f"{LAN}; 0 lifetimes c1 rekey_time=3 over_time=10 rand_time=0 child.inactivity=2; 0 idle c1 +60000"
    ),
    "vanished client is not redirected": f"g3 c1; {LONG_CHILD}; 2000 vanish c1; 10000 crash g1 +9000",
    "key expires during a hold": (
        f"g2 c1; 0 service route; {SHORT_CHILD}; 2000 vanish c1; 15000 crash g1 +15000"
    ),
    "key expires during a reclaim": (
        f"{LAN}; 0 lifetimes c1 child.rekey_time=20 child.life_time=45 child.rand_time=0; 2000 vanish c1; "
        "20000 drain g1 +40000; 25000 crash g1 +14000"
    ),
    "held sleeper reconnects to its rebooted owner": (
        "g3 c1; 0 lifetimes all; 2000 sleep c1 +40000; 5000 crash g1 +10000; 42100 reconnect c1 g1; "
        "130000 end"
    ),
    "both gateways restart after a move": (
        f"{LAN}; 0 lifetimes c1 rekey_time=100 child.rekey_time=60; 30000 drain g1 +10000; "
        "50000 leave g1 +3000; 50000 leave g2 +3000; 130000 end"
    ),
    "refuser sleeps through a retry of its rekey": (
        f"{LAN}; {REFUSER}; 0 quirk c1 no-dpd; 0 lifetimes c1 child.rekey_time=0 child.life_time=900; "
        "1000 crash g1 +9000; 40000 sleep c1 +200000; 270000 end"
    ),
    "refuser vanishes, and DPD ends its session": (
        f"{LAN}; {REFUSER}; 0 lifetimes c1 child.rekey_time=0 child.life_time=900 dpd_delay=20; "
        "1000 crash g1 +9000; 40000 vanish c1"
    ),
    "sleeper wakes just after the last transmission of an extra rekey": (
        f"g2 c1; 0 defer off; 0 quirk c1 host; {REFUSER}; 0 lifetimes c1 child.rekey_time=0 "
        "child.life_time=19; 0 own-lifetimes c1 rekey_time=60 over_time=600 rand_time=0 child.rekey_time=17 "
        "child.life_time=0 child.rand_time=0; 4000 drain g1 +9000; 7500 sleep c1 +94000; 180000 end"
    ),
    "vanished client is not restored": f"g2 c1; {SHORT_CHILD}; 2000 vanish c1; 60000 charon g1 +1000",
}


@pytest.mark.parametrize("name", SCHEDULES)
def test_client_fares_like_its_twin(name):
    assert not play(SCHEDULES[name]).problem


def test_reclaim_of_a_vanished_client_leaves_its_ike_rekey_to_time_out():
    """The standby's restart causes the reclaim."""
    schedule = (
        "g2 c1; 0 service sites; 0 return 5000; 0 quirk c1 no-dpd; 0 quirk c1 host; "
        "0 lifetimes c1 rekey_time=116 over_time=200 child.rekey_time=66 child.life_time=99 rand_time=29 "
        "child.rand_time=16; 0 own-lifetimes c1 rekey_time=72 over_time=600 rand_time=20 "
        "child.rekey_time=103 child.life_time=0 child.rand_time=8; 42457 drain g1 +79089; "
        "62457 crash g1 +38748; 164809 vanish c1; 220713 leave g2 +2230; 400000 end"
    )
    assert not play(schedule, seed=4).problem


def test_expired_key_of_a_client_that_sends_does_not_fail_over():
    outcome = play(
        f"{LAN}; 0 quirk c1 no-dpd; 0 lifetimes c1 child.rekey_time=20 child.life_time=75 child.rand_time=0; "
        "2000 sleep c1 +65000; 80000 crash g1 +15000"
    )
    assert not outcome.problem


EXPIRIES = {
    "on an armed standby": "0 service lan; 8000 kill g1 +30000; 12500 crash g1 +3000",
    "during a takeover": "0 service route; 4000 noike g2 +9000; 5000 crash g1 +12000",
    "while charon hangs": "0 service lan; 0 drain g1 +1000; 2000 crash g1 +14000; 7000 hang g2 +7000",
}


@pytest.mark.parametrize("name", EXPIRIES)
def test_key_ends_at_its_hard_lifetime(name):
    outcome = play(
        f"g2 c1; 0 quirk c1 no-dpd; 0 lifetimes c1 child.rekey_time=0 child.life_time=12; {EXPIRIES[name]}"
    )
    assert not outcome.problem


def test_presumed_sleeper_awaits_the_retransmission_of_its_ike_rekey():
    outcome = play(
        "g2 c1; 0 service route; 0 lifetimes c1 rekey_time=14 over_time=100 rand_time=0; 0 defer off; "
        "0 own-lifetimes c1 child.rekey_time=12 child.life_time=0 child.rand_time=0; 0 sleep c1 +24000; "
        "500 leave g1 +1000; 6000 drain g1 +30000"
    )
    assert not outcome.problem
    assert not outcome.cluster.trace.counts["client-ahead"]


def test_moved_client_is_rekeyed_before_its_own_hard_lifetime():
    outcome = play(
        f"{LAN}; 0 lifetimes c1 child.rekey_time=60 child.life_time=80; "
        "0 own-lifetimes c1 child.rekey_time=0 child.life_time=60; 17000 drain g1 +5000; 70000 end"
    )
    assert not outcome.problem
    assert outcome.cluster.trace.counts["child-rekey"]
    assert not outcome.cluster.trace.counts["child-expiry"]


def test_key_that_expired_before_a_failover_is_replaced_without_a_warning():
    outcome = play(
        f"{LAN}; 0 quirk c1 host; 0 quirk c1 no-dpd; 0 quirk c1 nat; 0 lifetimes all rekey_time=1000 "
        "child.rekey_time=100 child.life_time=110 child.rand_time=0; 80000 sleep c1 +70000; "
        "125000 crash g1 +10000; 170000 end",
        3,
    )
    assert not outcome.problem
    assert not outcome.cluster.trace.counts["move-refused"]


@pytest.mark.ci
@pytest.mark.parametrize("seed", [1, 2, 5, 6, 8, 22])
def test_ordinary_life_does_no_harm(seed):
    """The seeds cover a pair with each kind of address, three gateways, two sites and redirects."""
    outcome, _ = judge(draw_life_schedule(seed), seed)
    assert not outcome.problem
    assert outcome.cluster.trace.counts["ike-rekey"] > outcome.cluster.settings.clients


def test_overdue_ike_rekey_of_a_client_with_an_expired_key_follows_its_activation():
    outcome = play(
        f"{LAN}; 0 defer off; 0 lifetimes c1 rekey_time=30 over_time=40 rand_time=0 child.rekey_time=20 "
        "child.life_time=25; 2000 vanish c1; 60000 drain g1 +50000"
    )
    assert not outcome.problem


def test_standby_that_gives_a_client_up_lets_the_next_one_try_at_once():
    outcome = play(f"g3 c1; {LONG_CHILD}; 2000 vanish c1; 190000 crash g1 +99000")
    assert not outcome.problem
    first, second = (each.at_ns for each in outcome.cluster.trace.notes if "client-given-up" in each.text)
    assert second - first < 16 * SECOND_NS


@pytest.mark.parametrize(("asleep_ms", "aborts"), [(50_000, 0), (110_000, 1)])
def test_ike_rekey_of_a_moved_sleeper_is_aborted_only_after_its_last_transmission(asleep_ms, aborts):
    outcome = play(
        f"{LAN}; 0 quirk c1 no-dpd; 0 lifetimes c1 rekey_time=80 over_time=200 rand_time=0; "
        "0 own-lifetimes c1 child.rekey_time=110 child.life_time=0 child.rand_time=0; "
        f"5000 drain g1 +1000; 70000 sleep c1 +{asleep_ms}; 230000 end"
    )
    assert not outcome.problem
    assert outcome.cluster.trace.counts["client-ahead"] == aborts


def test_sleeper_gets_the_requests_that_were_queued_during_a_rolling_restart():
    outcome = play(
        "g2 c1; 0 quirk c1 no-dpd; 0 lifetimes c1 rekey_time=50 over_time=69 rand_time=0 child.rekey_time=0 "
        "child.life_time=45 child.rand_time=0; 30000 sleep c1 +45000; 32000 leave g1 +1000; "
        "46000 leave g2 +1000; 140000 end"
    )
    assert not outcome.problem
    assert not outcome.cluster.trace.counts["ike-expiry"]


@pytest.mark.parametrize(
    ("timers", "restarts"),
    [
        ("rekey_time=50 child.rekey_time=300", "32000 leave g1 +1000; 53000 leave g2 +1000"),
        ("rekey_time=900 child.rekey_time=50", "32000 leave g1 +1000; 53000 leave g2 +1000"),
        (
            "rekey_time=900 child.rekey_time=150 child.rand_time=110",
            "110000 leave g1 +1000; 140000 leave g2 +1000",
        ),
    ],
    ids=["ike-rekey", "child-rekey", "early-draw"],
)
def test_rolling_restart_lets_charon_give_a_vanished_client_up(timers, restarts):
    outcome = play(
        "g2 c1; 0 quirk c1 no-dpd; 0 lifetimes c1 over_time=200 rand_time=0 child.life_time=600 "
        f"child.rand_time=0 {timers}; 30000 vanish c1; {restarts}; 320000 end"
    )
    assert not outcome.problem
    assert outcome.cluster.trace.counts["gave-up"] == 1
    assert not outcome.cluster.trace.counts["client-ahead"]
