"""The chaos lab's judge finds each kind of violation. Needs no kernel."""

from dataclasses import replace

import pytest

from gossipsa.core.failover.repair.symptoms import Symptom
from tests.lab.acceptance.chaos.allowances import (
    HANDSHAKE,
    LIBRESWAN,
    LIMITS,
    RESTART,
    RETRANSMITTED,
    SLEEPER,
    UNREPLICATED,
)
from tests.lab.acceptance.chaos.history import History
from tests.lab.acceptance.chaos.judge import UNTIMED, exceptions, explanation, timeline, violations
from tests.lab.acceptance.chaos.predictions import Prediction, Result
from tests.lab.acceptance.chaos.probes import DOWN, UP, missed_spans
from tests.lab.acceptance.chaos.record import (
    Answers,
    Check,
    ClientView,
    Lag,
    Played,
    Record,
    Served,
    Session,
    Watch,
)
from tests.lab.acceptance.matrix.mesh import HEALTHY, OFF, Status
from tests.lab.scenario_job import REPOSITORY

STEPS = History("client phone\nfault switch-reboot.all\nroam phone\nfault power-cut.standby").steps
SESSION = Session("192.0.2.100", "10.99.0.1")
VIEW = ClientView(expected=SESSION, actual=SESSION, twin_has_session=True)
CHECK = Check(at_s=90, faults=[], is_ready=True, status={"a": Status(HEALTHY)}, clients={"phone": VIEW})
GOOD = Record(
    steps=[Played(STEPS[0], 0, 40), Played(STEPS[1], 50, 51), Played(STEPS[2], 52, 70, spared=["phone"])],
    checks=[CHECK],
    lags=[Lag("phone", UP, 30, 33, 2.9), Lag("phone", UP, 50, 52, 1.9)],
    esp_packets=100,
)


def _lag(client, began_s, behind_s):
    return {"lags": [Lag(client, UP, began_s, began_s + behind_s, behind_s)]}


def _step(**seen):
    return {"steps": [*GOOD.steps, Played(STEPS[2], 80, 81, **seen)]}


def _check(**change):
    return {"checks": [replace(CHECK, **change)]}


def _phone(**change):
    return _check(clients={"phone": replace(VIEW, **change)})


def test_the_timeline_shows_an_allowed_lag_beside_its_step():
    assert not violations(GOOD)
    assert "fault switch-reboot.all  (phone is 2.9 s behind its twin)" in timeline(GOOD)


def test_an_explanation_ends_with_the_violations():
    failed = replace(GOOD, **_lag("phone", 30, 3.1))
    assert explanation(failed).startswith(timeline(failed))
    assert explanation(failed).endswith(
        f"00:00:30 ! traffic {UP} is more than 3.0 s behind the twin's: phone 3.1 s"
    )
    assert explanation(GOOD) == timeline(GOOD)


def test_a_client_may_lose_its_session_if_its_twin_does():
    assert not violations(replace(GOOD, **_phone(actual=None, twin_has_session=False)))


def test_only_the_time_in_which_the_twin_had_traffic_counts():
    spans = missed_spans(range(11), own={0, 6, 7}, twin={0, 1, 4, 5, 6, 9})
    assert list(spans) == [(1, 6, 3), (9, 10, 1)]


@pytest.mark.parametrize(
    ("change", "text"),
    [
        (_lag("phone", 30, 3.1), "more than 3.0 s"),
        (_lag("phone", 50, 2.1), "more than 2.0 s"),
        (_lag("laptop", 50, 0.1), "more than 0.0 s"),
        (_lag("phone", 52.5, 0.1), "more than 0.0 s"),
        (_lag("phone", 80, 20), "report health"),
        (_phone(lacks_virtual_ip=True), "not with its virtual IP"),
        (_phone(actual=None), "lost its session"),
        (_phone(expected=None, twin_has_session=False), "instead of None"),
        (_phone(actual=replace(SESSION, gateway="192.0.2.20")), "192.0.2.20"),
        (_check(clients={"phone": VIEW, "laptop": VIEW}), "2 clients have the virtual IP"),
        (_check(is_ready=False), "without a fault"),
        (_check(faults=["power-cut.standby"], status={"a": Status(HEALTHY), "b": Status(OFF)}), "no status"),
        ({"steps": [*GOOD.steps, Played(STEPS[1], 80, 81, ["phone"])]}, "roam worked only"),
        ({"error": "timed out"}, "timed out"),
        ({"uncompared": ["phone"]}, "not checked"),
        ({"leftovers": {"SAs on a": 2}}, "left after"),
        ({"broken_downloads": ["phone"]}, "download broke"),
        (_phone(served=(Served(1, True),) * 2), "is unprotected"),
        (_phone(served=(Served(2, True), Served(1, True)), is_protected=True), "has 2 IKE_SAs"),
        (
            _phone(
                expected=None, actual=None, twin_has_session=False, served=(Served(0, True), Served(0, False))
            ),
            "has left",
        ),
        ({"steps": [Played(STEPS[1], 0, 1, renumbered=["phone"])], "lags": []}, "never moved"),
        ({"clear_text": {"10.0.8.80 > 10.99.0.1 protocol 17": [60]}}, "clear text"),
        ({"repeated_sequence_numbers": 1}, "used twice"),
        ({"incidents": [(60, "alpha: Traceback")]}, "Traceback"),
        (_step(is_turned_away=True), "new client"),
        (_step(prediction=Prediction({"b": 1}, 0, 0, []), result=Result({"b": 0}, [], 0)), "was wrong"),
        (
            _step(prediction=Prediction({"b": 1}, 0, 0, []), result=Result({"b": 1}, [], 0)),
            "history is wrong",
        ),
        ({"esp_packets": 0}, "no ESP"),
    ],
)
def test_each_violation_is_found(change, text):
    assert text in violations(replace(GOOD, **change))[-1].text
    untimed = replace(GOOD, **change, is_timed=False)
    is_only_late = text.startswith("more than")
    assert (UNTIMED in exceptions(untimed), bool(violations(untimed))) == (is_only_late, not is_only_late)


def test_false_health_fails_even_if_its_outage_is_not_timed():
    (found,) = violations(replace(GOOD, is_timed=False, **_lag("phone", 85, 10)))
    assert "report health" in found.text


def test_an_outage_without_an_end_fails_without_the_slowdown_too():
    assert violations(replace(GOOD, is_timed=False, lags=[Lag("phone", UP, 80, 81, 1, has_ended=False)]))


def test_only_a_slightly_long_outage_that_has_ended_is_a_missed_time():
    (late,) = _lag("phone", 30, 3.5)["lags"]
    lags = (late, replace(late, has_ended=False), replace(late, behind_s=7))
    assert [violations(replace(GOOD, lags=[each]))[0].is_missed_time for each in lags] == [True, False, False]


@pytest.mark.parametrize(
    ("line", "evidence", "limit"),
    [
        ("power-cut.owner while rekey", {"responses_s": {"phone": [9.95]}}, UNREPLICATED),
        ("power-cut.owner while rekey", {"responses_s": {"phone": [9.5, 14]}}, None),
        ("drain.owner while rekey", {"responses_s": {"phone": [9.95]}}, None),
        ("drain.owner while connect", {"responses_s": {"phone": [9]}, "unfinished": ["phone"]}, HANDSHAKE),
        ("drain.owner while connect", {"responses_s": {"phone": [9]}}, None),
        ("gossipsa-kill.owner while connect", {"responses_s": {"phone": [9]}, "unfinished": ["phone"]}, None),
    ],
)
def test_a_failed_action_is_counted_as_a_limit_only_with_evidence(line, evidence, limit):
    (step,) = History(f"client phone\nfault {line} phone").steps
    fault = Played(step, 9, 60, struck_s=10, meets=Played(step.meets, 9, 40, ["phone"], **evidence))
    record = replace(GOOD, steps=[fault], **_lag("phone", 10, 30))
    assert exceptions(record) == ({limit: 1} if limit else {})
    assert bool(violations(record)) == (not limit)


@pytest.mark.parametrize(
    ("repeats_s", "behind_s", "is_limit"),
    [([16.5], 7, True), ([], 7, False), ([12], 7, False), ([29.5], 20, False)],
)
def test_a_request_that_meets_a_move_may_wait_only_for_its_retransmission(repeats_s, behind_s, is_limit):
    (step,) = History("client phone\nfault drain.owner while roam phone").steps
    steps = [Played(step, 9, 60, meets=Played(step.meets, 9, 40))]
    record = replace(GOOD, steps=steps, retransmissions_s={"phone": repeats_s}, **_lag("phone", 10, behind_s))
    assert exceptions(record) == ({RETRANSMITTED: 1} if is_limit else {})
    assert bool(violations(record)) != is_limit


def test_libreswan_may_lose_only_the_probe_that_meets_a_gateways_rekey():
    record = replace(GOOD, libreswan_rekeys_s={"phone": [80.02]})
    assert exceptions(replace(record, **_lag("phone", 80, 0.2))) == {LIBRESWAN: 1}
    assert violations(replace(record, **_lag("phone", 80, 1)))
    assert violations(replace(record, **_lag("phone", 81, 0.2)))


def test_a_client_waits_for_a_crashed_target_only_until_its_restart():
    (step,) = History("fault drain-target-kill.owner").steps
    record = replace(GOOD, steps=[Played(step, 10, 60, restarted_s=16)])
    assert exceptions(replace(record, **_lag("phone", 10, 8))) == {RESTART: 1}
    assert violations(replace(record, **_lag("phone", 10, 12)))
    record.steps[0].spared = ["phone"]
    assert violations(replace(record, **_lag("phone", 10, 8)))


@pytest.mark.parametrize(
    ("is_redirected", "repeats_s", "is_excused"),
    [
        (True, {"phone": [5]}, True),
        (False, {"phone": [5]}, False),
        (True, {"laptop": [5]}, False),
        (True, {"phone": [-9]}, False),
    ],
)
def test_only_a_sleeper_that_has_missed_a_redirect_may_wait_after_it_wakes(
    is_redirected, repeats_s, is_excused
):
    sleep, fault, wake = History("client phone\nsleep phone\nfault power-cut.owner\nwake phone").steps
    steps = [Played(sleep, -2, -1), Played(fault, 0, 60), Played(wake, 20, 21)]
    record = replace(GOOD, is_redirected=is_redirected, steps=steps, **_lag("phone", 20, 25))
    record.gateway_retransmissions_s = repeats_s
    assert exceptions(record) == ({SLEEPER: 1} if is_excused else {})
    assert bool(violations(record)) != is_excused


@pytest.mark.parametrize(
    ("line", "seen", "symptom", "is_explained"),
    [
        ("corrupt phone", {}, Symptom.DROPPED, True),
        ("corrupt laptop", {}, Symptom.DROPPED, False),
        ("corrupt phone", {}, Symptom.SET_BACK, False),
        ("corrupt phone", {}, Symptom.REFUSED, False),
        ("set-back phone", {"set_back": {"07": "phone"}}, Symptom.SET_BACK, True),
        ("set-back laptop", {"set_back": {"07": "laptop"}}, Symptom.SET_BACK, False),
        ("set-back phone", {"set_back": {"07": "phone"}}, Symptom.NO_SA, False),
        ("mistake replies-dropped.owner", {"answers": Answers(["phone"])}, Symptom.REFUSED, True),
        ("mistake replies-dropped.owner", {"answers": Answers(["laptop"])}, Symptom.REFUSED, False),
        ("mistake replies-dropped.owner", {"answers": Answers(["phone"])}, Symptom.IGNORED, False),
        ("fault policy-flush.owner", {}, Symptom.NO_SA, True),
        ("fault policy-flush.standby", {"spared": ["phone"]}, Symptom.NO_SA, False),
        ("fault power-cut.owner while rekey phone", {}, Symptom.DROPPED, False),
        ("fault drain-target-kill.owner", {}, Symptom.REFUSED, False),
    ],
)
def test_only_what_was_done_to_a_client_explains_its_alarm(line, seen, symptom, is_explained):
    (step,) = History(f"client phone\nclient laptop\n{line}").steps
    alarm = f'alpha: event=client-not-served client=ab12 detail="{symptom}"'
    record = replace(GOOD, steps=[Played(step, 10, 40, **seen)], lags=[], names={"ab12": "phone"})
    assert bool(violations(replace(record, alarms=[(15, alarm)]))) != is_explained
    assert violations(replace(record, alarms=[(45, alarm)]))
    assert violations(replace(record, alarms=[(15, alarm)], names={}))


@pytest.mark.parametrize(
    ("fault", "is_routed", "sent_s", "is_excused"),
    [
        ("power-cut", True, 19, True),
        ("power-cut", True, 15, False),
        ("power-cut", False, 19, False),
        ("drain", True, 19, False),
    ],
)
def test_a_receiver_may_wait_only_for_its_next_packet_after_a_failure(fault, is_routed, sent_s, is_excused):
    record = replace(
        GOOD,
        steps=[Played(History(f"fault {fault}.owner").steps[0], 10, 30)],
        lags=[Lag("phone", DOWN, 10, 20, 10)],
        is_routed=is_routed,
        silences_s={"phone": [(5, sent_s)]},
    )
    assert bool(violations(record)) != is_excused


@pytest.mark.parametrize(
    ("direction", "revealed_s", "is_excused"),
    [(DOWN, 19.9, True), (DOWN, 19, False), (DOWN, 21, False), (UP, 19.9, False)],
)
def test_a_receiver_may_wait_only_for_its_first_packet_from_a_new_port(direction, revealed_s, is_excused):
    (step,) = History("client phone\nnew-port phone").steps
    played = Played(step, 10, 10, revealed_s={"phone": revealed_s})
    record = replace(GOOD, steps=[played], lags=[Lag("phone", direction, 19.2, 20, 0.8)])
    assert bool(violations(record)) != is_excused


@pytest.mark.parametrize("limit", LIMITS)
def test_each_limit_is_listed_with_its_evidence(limit):
    assert f"\n| {limit} | " in (REPOSITORY / "docs/internals/chaos.md").read_text()


def _mistake(lag, **answers):
    (step,) = History("client phone\nmistake firewall-drop.owner").steps
    played = Played(step, 100, 160, answers=Answers(returns_s=143, text="NOT SAFE", **answers))
    record = replace(GOOD, steps=[played], lags=[Lag("phone", UP, *lag, lag[1] - lag[0])])
    return [each.text for each in violations(record)]


def test_a_mistake_excuses_an_outage_only_until_it_is_undone():
    assert not _mistake((100, 142), struck=["phone"])
    assert _mistake((100, 150), struck=["phone"])
    assert _mistake((100, 101))


def test_a_stop_that_was_called_safe_must_cost_nothing():
    stop = {"is_safe": True, "stop_began_s": 110, "stop_ended_s": 112, "rescued": ["phone"]}
    assert not _mistake((110, 110.5), **stop)
    assert _mistake((110, 140), **stop)
    assert not _mistake((100, 112), struck=["phone"], **stop)
    assert _mistake((100, 140), struck=["phone"], **stop)
    assert "a new client has no service" in _mistake((110, 110.5), is_turned_away=True, **stop)[0]


def test_an_outage_of_all_clients_must_be_reported():
    def judged(**watch):
        return _mistake((100, 140), struck=["phone"], watches=[Watch(began_s=100, ended_s=130, **watch)])

    assert "no traffic for 30 s" in judged(senders=["phone"])[0]
    assert not judged(senders=["phone"], is_reported=True)
    assert not judged(senders=["phone", "served"])
    assert "reports health" in _mistake((100, 140), struck=["phone"], is_healthy=True)[0]
