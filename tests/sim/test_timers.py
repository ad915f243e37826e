"""The simulated charon's timers, at a gateway without gossipsa. The lab compares them with a real one."""

import pytest

from sim.timers.lifetimes import ChildLifetimes, Lifetimes, parse_lifetimes
from sim.timers.prediction import GONE, predict


def times(events: list[tuple[float, str]], name: str) -> list[int]:
    return sorted({round(at_s) for at_s, each in events if each == name})


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", Lifetimes()),
        ("rekey_time=100", Lifetimes(rekey_time=100, over_time=10, rand_time=10)),
        (
            "reauth_time=100 over_time=80",
            Lifetimes(rekey_time=0, reauth_time=100, over_time=80, rand_time=50),
        ),
        ("child.life_time=56", Lifetimes(child=ChildLifetimes(rekey_time=50, life_time=56, rand_time=6))),
        ("child.rekey_time=0", Lifetimes(child=ChildLifetimes(rekey_time=0, life_time=0, rand_time=0))),
    ],
)
def test_missing_settings_follow_as_in_swanctl(text, expected):
    assert parse_lifetimes(text.split()) == expected


@pytest.mark.parametrize("word", ["life_time=5", "rekey_time=5s", "child=5"])
def test_wrong_settings_are_refused(word):
    with pytest.raises(ValueError, match=word):
        parse_lifetimes([word])


def test_rekeys_come_up_to_rand_time_early():
    settings = "rekey_time=30 over_time=10 rand_time=10 child.rekey_time=30 child.life_time=40"
    runs = [predict(settings, until_s=31, seed=seed) for seed in range(12)]
    for name in ("ike-rekey", "child-rekey"):
        firsts = {times(events, name)[0] for events in runs}
        assert len(firsts) > 3
        assert firsts <= set(range(20, 31))


def test_a_silent_client_is_given_up_165_s_after_the_first_request():
    events = predict("child.rekey_time=30 child.life_time=40 child.rand_time=0", until_s=300, silent_from_s=5)
    assert (times(events, "child-expiry"), times(events, GONE)) == ([40], [195])


def test_an_expired_child_sa_is_created_again():
    events = predict("child.rekey_time=0 child.life_time=20", until_s=70)
    assert (times(events, "child-expiry"), times(events, GONE)) == ([20, 40, 60], [])


@pytest.mark.parametrize(("is_behind_nat", "expected"), [(False, [20, 40, 60]), (True, [50, 70])])
def test_only_esp_in_udp_postpones_dpd(is_behind_nat, expected):
    events = predict("dpd_delay=20", until_s=75, idle_from_s=30.7, is_behind_nat=is_behind_nat)
    assert times(events, "dpd") == expected


@pytest.mark.parametrize(("away_s", "expected"), [(None, [30]), ((5, 6), [])])
def test_only_a_negotiated_child_sa_is_closed_for_inactivity(away_s, expected):
    events = predict("child.inactivity=20", until_s=60, idle_from_s=10.4, away_s=away_s)
    assert times(events, "inactivity") == expected


def test_the_deadline_for_reauthentication_survives_rekeys():
    events = predict("rekey_time=20 reauth_time=50 over_time=5 rand_time=0", until_s=80)
    assert (times(events, "ike-rekey"), times(events, GONE)) == ([20, 40], [55])


@pytest.mark.parametrize(
    ("away_s", "rekeys", "ends"), [((10, 20), [60], []), ((35, 70), [], [90]), ((35, 95), [], [])]
)
def test_jobs_find_a_later_import(away_s, rekeys, ends):
    events = predict("rekey_time=60 over_time=30 rand_time=0", until_s=100, away_s=away_s)
    assert (times(events, "ike-rekey"), times(events, GONE)) == (rekeys, ends)
