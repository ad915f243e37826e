"""When drills run, which results stand, and which gateway they count against."""

from ipaddress import ip_address

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from gossipsa.daemon.features.drills.comparison import with_blame
from gossipsa.daemon.features.drills.schedule import GAP_S, LOST_MAX_S, SETTLE_S, Schedule
from gossipsa.daemon.features.drills.settings import DrillSettings
from gossipsa.identifiers import Endpoint
from gossipsa.status import DrillResult

SETTINGS = DrillSettings(targets=(Endpoint(ip_address("10.0.8.80"), 0),))
WORKS = DrillResult(owner="a", standby="b", pool="p", targets=("one", "two"), outcome="works")
DROPPED = replace(WORKS, outcome="failed", step="forward", target="one", dropped_by="b")
UNANSWERED = replace(DROPPED, step="network", dropped_by="")
ASTRAY = replace(DROPPED, step="return-route")
SILENT = replace(WORKS, outcome="not-checked")


def after(*results, has_address=False, settings=SETTINGS):
    """A schedule that has kept these results at the time 100."""
    schedule = Schedule()
    schedule.follow({"b": b"1"}, settings, 0)
    for result in results:
        schedule.keep("b", [result], 100, has_address=has_address)
    return schedule


def next_s(schedule):
    return next(now_s for now_s in range(4_000) if schedule.due(["b"], now_s))


def standing(schedule):
    (result,) = schedule.results(["b"], 100)
    return result


def test_drills_follow_a_start_a_restart_and_a_change_of_settings():
    assert next_s(after()) == SETTLE_S
    assert next_s(after(WORKS)) == 100 + SETTINGS.interval_s
    for boot, settings in ((b"2", SETTINGS), (b"1", DrillSettings(targets=SETTINGS.targets, timeout_s=5))):
        schedule = after(WORKS)
        schedule.follow({"b": boot}, settings, 200)
        assert next_s(schedule) == 200 + SETTLE_S


@given(st.lists(st.floats(100, 200), min_size=1))
def test_no_number_of_triggers_shortens_the_gap(times_s):
    schedule = after(WORKS)
    for at_s in times_s:
        schedule.hurry(["b"], at_s)
        schedule.hurry_all(at_s, gap_s=GAP_S)
    assert 100 + GAP_S <= next_s(schedule) <= max(100 + GAP_S, min(times_s) + 1)


@pytest.mark.parametrize("repeats", [1, 2, 20])
def test_a_failure_is_checked_again_soon(repeats):
    assert GAP_S <= next_s(after(*[DROPPED] * repeats)) - 100 <= LOST_MAX_S


def test_with_an_interval_of_0_nothing_starts_a_drill():
    schedule = after(DROPPED, settings=DrillSettings(targets=SETTINGS.targets, interval_s=0))
    schedule.hurry(["b"], 100)
    assert not schedule.due(["b"], 10_000)


def test_only_a_drill_that_ran_ends_a_failure():
    assert standing(after(DROPPED, SILENT)).outcome == "failed"
    assert standing(after(DROPPED, WORKS)).outcome == "works"
    assert standing(after(WORKS, SILENT)).outcome == "not-checked"


def test_a_loss_that_a_firewall_for_real_clients_would_explain_fails_if_a_drill_has_passed():
    excused = replace(DROPPED, outcome="not-checked")
    assert standing(after(excused, excused)).outcome == "not-checked"
    assert standing(after(WORKS, excused, excused)).outcome == "failed"


def test_an_ike_port_that_has_answered_before_must_answer():
    answers, silent = replace(WORKS, answers_ike=True), replace(WORKS, answers_ike=False)
    assert standing(after(silent, silent)).outcome == "works"
    assert standing(after(answers, silent, silent)).verdict == "failed at ike"
    assert after(answers, silent, answers).has_passed("b")


def test_a_wrong_route_that_a_move_has_shown_outlasts_the_move_back():
    passed_on = replace(WORKS, passed_on=True)
    schedule = after(ASTRAY, has_address=True)
    for _ in range(2):
        schedule.keep("b", [passed_on], 100, has_address=False)
        assert "--move-addresses" in standing(schedule).remedy
    schedule.keep("b", [WORKS], 100, has_address=True)
    assert schedule.has_passed("b")
    assert after(ASTRAY, passed_on).has_passed("b")


def _through_c(result, **changes):
    return replace(result, standby="c", dropped_by=result.dropped_by and "c", **changes)


@pytest.mark.parametrize(
    ("results", "blamed"),
    [
        ([UNANSWERED, _through_c(WORKS)], ["b", ""]),
        ([UNANSWERED, _through_c(UNANSWERED)], ["", ""]),
        ([DROPPED, _through_c(DROPPED)], ["", ""]),
        ([DROPPED, _through_c(UNANSWERED)], ["b", ""]),
        ([UNANSWERED, _through_c(UNANSWERED, target="two")], ["b", ""]),
        ([UNANSWERED, _through_c(WORKS, pool="other")], ["", ""]),
        ([UNANSWERED, _through_c(SILENT)], ["", ""]),
        ([DROPPED], ["b"]),
    ],
)
def test_a_failure_counts_against_a_gateway_only_if_another_got_further(results, blamed):
    assert [each.dropped_by for each in with_blame(results)] == blamed


def test_gateway_that_has_just_started_is_not_hurried():
    schedule = after()
    schedule.hurry(["b"], 0)
    assert next_s(schedule) == SETTLE_S


@pytest.mark.parametrize(("at_s", "due_s"), [(200, 200), (10**6, 100 + SETTINGS.interval_s)])
def test_trigger_waits_for_the_network_and_delays_nothing(at_s, due_s):
    schedule = after(WORKS)
    schedule.follow({"b": b"1"}, SETTINGS, 100)
    schedule.hurry_all(at_s, gap_s=GAP_S)
    schedule.hurry_all(at_s + 50, gap_s=LOST_MAX_S)
    assert next_s(schedule) == due_s


@pytest.mark.parametrize(
    ("results", "pause_s"), [([DROPPED] * 2, 20), ([SILENT] * 9, 300), ([SILENT] * 9 + [DROPPED], 10)]
)
def test_repeated_result_backs_off_until_something_changes(results, pause_s):
    schedule = after(*results)
    assert next_s(schedule) == 100 + pause_s
    schedule.hurry_lost(100)
    assert next_s(schedule) == 100 + GAP_S


def test_passed_drill_is_not_repeated_for_the_recovery_of_another():
    schedule = after(WORKS)
    schedule.hurry_lost(100)
    assert not schedule.due(["b"], 200)
    assert not after().has_passed("b")


def test_pass_expires_but_a_failure_does_not():
    late_s = 101 + SETTINGS.age_max_s
    assert [next(after(each).results(["b"], late_s)).outcome for each in (WORKS, DROPPED)] == [
        "not-checked",
        "failed",
    ]


def test_results_end_with_the_targets():
    schedule = after(DROPPED)
    schedule.follow({"b": b"1"}, DrillSettings(), 100)
    schedule.forget("b")
    assert not schedule.keep("b", [DROPPED], 100, has_address=False)
    assert not schedule.has_result("b")
    assert not schedule.due(["b"], 10_000)


def test_drill_that_ran_replaces_a_failure_even_if_it_proves_nothing():
    lost_outside = replace(SILENT, step="tunnel")
    assert standing(after(DROPPED, lost_outside)).outcome == "not-checked"


@pytest.mark.parametrize("earlier", [[DROPPED], [replace(ASTRAY, outcome="not-checked")], [ASTRAY, WORKS]])
def test_relayed_reply_ends_any_other_failure(earlier):
    schedule = after(*earlier, has_address=True)
    for result in (*[ASTRAY] * (WORKS in earlier), replace(WORKS, passed_on=True)):
        schedule.keep("b", [result], 100, has_address=False)
    assert schedule.has_passed("b")


def test_gateway_that_loses_only_large_packets_got_further():
    results = [replace(UNANSWERED, target="two"), _through_c(UNANSWERED, step="mtu")]
    assert [each.dropped_by for each in with_blame(results)] == ["b", ""]


def test_drill_that_proves_nothing_neither_accuses_nor_excuses():
    for results in ([DROPPED, _through_c(SILENT)], [SILENT, _through_c(WORKS)]):
        assert with_blame(results) == results


def test_wrong_route_counts_only_if_the_gateway_had_the_address_in_that_drill():
    schedule = after(ASTRAY)
    schedule.keep("b", [replace(WORKS, passed_on=True)], 100, has_address=True)
    assert schedule.has_passed("b")


def test_wrong_route_of_one_pool_prolongs_no_failure_of_another():
    schedule = after()
    for result in (DROPPED, replace(WORKS, passed_on=True)):
        schedule.keep("b", [result, replace(ASTRAY, pool="q")], 100, has_address=True)
    assert [each.outcome for each in schedule.results(["b"], 100)] == ["works", "failed"]


def test_the_first_drill_is_pending_only_for_a_while_and_only_if_it_runs_by_itself():
    assert after().is_pending("b", SETTLE_S)
    assert not after().is_pending("b", SETTLE_S + GAP_S)
    assert not after(WORKS).is_pending("b", 0)
    assert not after(settings=DrillSettings(targets=SETTINGS.targets, interval_s=0)).is_pending("b", 0)
