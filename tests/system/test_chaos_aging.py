"""The chaos lab's timers: how they are written and drawn, and how the judge uses them. Needs no kernel."""

import itertools
from dataclasses import replace

import pytest

from tests.lab.acceptance.chaos.aging import RESTARTED, STOPPED
from tests.lab.acceptance.chaos.draw import draw, draw_faults
from tests.lab.acceptance.chaos.evidence import note_events, note_packets
from tests.lab.acceptance.chaos.history import VANISHED, History, HistoryError
from tests.lab.acceptance.chaos.judge import exceptions, violations
from tests.lab.acceptance.chaos.ordinary_life import LIVELY_MESHES, draw_life
from tests.lab.acceptance.chaos.probes import DOWN
from tests.lab.acceptance.chaos.record import Key, Lag, Lapse, Overstay, Played, Record
from tests.lab.acceptance.chaos.timers import CHILD_SA, IKE_SA, Timers, is_timer
from tests.lab.capture import EspPacket, Packets

TIMERS = Timers(ike_rekey=60, ike_over=30, rekey=40, life=50)
ALARM = "alpha is critical"
MOVE = "beta: event=address-held"


def _record(*lines, **seen):
    """Step N lasts from 100 N to 100 N + 10. The first one connects."""
    steps = History("\n".join(("client phone", "connect phone", *lines))).steps
    played = [Played(step, 100 * number, 100 * number + 10) for number, step in enumerate(steps)]
    return Record(steps=played, esp_packets=1, **{"timers": {"phone": TIMERS}, **seen})


def _found(record):
    return [each.text for each in violations(record)]


def _lag(began_s, behind_s):
    return [Lag("phone", DOWN, began_s, began_s + behind_s, behind_s)]


@pytest.mark.parametrize(("kind", "hard_s"), [(CHILD_SA, 50), (IKE_SA, 90)])
def test_a_key_must_not_be_used_beyond_its_hard_lifetime(kind, hard_s):
    assert not _found(_record(keys={"c0": Key("phone", kind, 7, 7 + hard_s)}))
    (text,) = _found(_record(keys={"c0": Key("phone", kind, 7, 12 + hard_s)}))
    assert f"its lifetime is {hard_s} s" in text


def test_a_vanished_client_may_stay_one_rekey_interval_longer_than_its_twin():
    assert not _found(_record(overstays=[Overstay("phone", 200, 240)]))
    (text,) = _found(_record(overstays=[Overstay("phone", 200, 245)]))
    assert "45 s longer" in text


@pytest.mark.parametrize(
    ("line", "at_s", "is_alarm_explained", "is_move_explained"),
    [
        ("fault power-cut.owner", 105, True, True),
        ("fault power-cut.owner", 99, False, False),
        ("fault power-cut.owner", 130, False, False),
        ("failback", 105, True, True),
        ("reload", 140, True, False),
        ("vanish phone", 105, False, False),
        ("sleep phone", 105, False, False),
    ],
)
def test_alarms_and_moves_need_a_fault_or_maintenance(line, at_s, is_alarm_explained, is_move_explained):
    assert bool(_found(_record(line, ill_health=[(at_s, ALARM)]))) != is_alarm_explained
    assert bool(_found(_record(line, unasked=[(at_s, MOVE)]))) != is_move_explained


@pytest.mark.parametrize(
    ("moved_s", "reclaimed_s", "is_limit"), [(110, 0, True), (20, 110, True), (20, 0, False)]
)
def test_a_vanished_client_may_stay_longer_after_a_move_that_the_journals_show(
    moved_s, reclaimed_s, is_limit
):
    record = _record(overstays=[Overstay("phone", 200, 300)])
    lines = [
        (moved_s, 'beta: event=client-moved client=c1 detail="identity phone-mesh"'),
        (reclaimed_s, "beta: event=client-kept client=c1 detail=unanswered"),
        (150, 'beta: event=client-moved client=c2 detail="identity laptop-mesh"'),
    ]
    note_events(record, sorted(lines))
    assert (RESTARTED in exceptions(record), bool(_found(record))) == (is_limit, not is_limit)


def test_only_a_moved_key_may_outlive_its_lifetime_and_only_while_gossipsa_is_stopped():
    record = _record("fault gossipsa-stop.owner", keys={"c0": Key("phone", CHILD_SA, 50, 110)})
    moved = replace(record, moves_s={"phone": [70]})
    assert exceptions(moved) == {STOPPED: 1}
    assert _found(record)
    assert _found(replace(moved, keys={"c0": Key("phone", CHILD_SA, 50, 120)}))


@pytest.mark.parametrize(("name", "may_alarm"), [("standby-firewall", True), ("rate-limit", False)])
def test_a_nuisance_explains_no_move_and_no_lost_packet(name, may_alarm):
    record = _record()
    record.steps.append(Played(History(f"client phone rekey=40\nnuisance {name}").steps[0], 100, 140))
    assert _found(replace(record, unasked=[(110, MOVE)]))
    assert _found(replace(record, lags=_lag(135, 0.1)))
    assert bool(_found(replace(record, ill_health=[(110, ALARM)]))) != may_alarm


def test_a_nuisance_that_no_status_names_is_a_finding():
    record = _record()
    played = Played(History("client phone rekey=40\nnuisance expired-crl").steps[0], 100, 140)
    record.steps.append(played)
    assert not _found(record)
    played.missing_report = "CRL"
    assert _found(record)


def test_a_lasting_alarm_is_one_finding():
    readings = [(at_s, ALARM) for at_s in (*range(20, 80, 2), 150)]
    assert [each.at_s for each in violations(_record(ill_health=readings))] == [20, 150]


def test_only_a_key_without_a_rekey_may_interrupt_traffic_as_it_expires():
    record = _record(keys={"c0": Key("phone", CHILD_SA, 20, 70)}, lags=_lag(70, 0.3))
    unrekeyed = replace(record, timers={"phone": replace(TIMERS, rekey=0)})
    assert _found(record)
    assert not _found(unrekeyed)
    assert _found(replace(unrekeyed, lags=_lag(50, 0.3)))
    assert _found(replace(unrekeyed, lags=_lag(70, 3)))


def test_a_timed_reauthentication_may_interrupt_traffic_only_where_the_capture_shows_it():
    record = _record(handshakes_s={"phone": [70.1]})
    assert not _found(replace(record, lags=_lag(70, 0.5)))
    assert _found(replace(record, lags=_lag(60, 0.5)))


@pytest.mark.parametrize(
    ("timers", "age_s", "asleep_s", "has_timed_out"),
    [
        (Timers(rekey=40, life=300), 120, 120, False),
        (Timers(rekey=40, life=300), 130, 120, True),
        (Timers(rekey=40, life=300), 130, 60, False),
        (Timers(rekey=40, life=60), 60, 25, True),
        (Timers(dpd_delay=30), 100, 100, True),
        (Timers(), 1000, 1000, False),
    ],
)
def test_a_sleeper_times_out_only_by_the_ages_of_its_own_keys(timers, age_s, asleep_s, has_timed_out):
    assert timers.has_timed_out({IKE_SA: age_s, CHILD_SA: age_s}, asleep_s=asleep_s) == has_timed_out


def test_a_rekey_does_not_postpone_a_sleepers_reauthentication():
    timers, ages_s = Timers(reauth=300), {IKE_SA: 100, CHILD_SA: 100}
    assert [timers.has_timed_out(ages_s, asleep_s=20, login_s=each) for each in (290, 300)] == [False, True]


def test_only_a_sleeper_that_has_timed_out_may_wait_after_it_wakes():
    record = _record("sleep phone", "wake phone", lags=_lag(200, 40))
    assert _found(record)
    assert not _found(replace(record, lapses=[Lapse("phone", 190, 245)]))
    assert _found(replace(record, lapses=[Lapse("phone", 150, 160)]))


def test_clear_text_is_accepted_only_for_a_client_whose_timers_have_left_it_without_keys():
    def found(destination, at_s):
        leak = {f"10.0.8.80 > {destination} protocol 17": [at_s]}
        lapses = [Lapse("phone", 150, 200)]
        return _found(_record(clear_text=leak, lapses=lapses, inner_addresses={"phone": {"10.99.0.1"}}))

    assert not found("10.99.0.1", 160)
    assert found("10.99.0.1", 140)
    assert found("10.99.0.2", 160)


def test_a_lost_message_may_cost_a_client_with_timers_one_retransmission():
    record = _record("lose phone", lags=_lag(150, 4), gateway_retransmissions_s={"phone": [153.9]})
    assert not _found(record)
    assert _found(replace(record, gateway_retransmissions_s={}))
    assert _found(replace(record, steps=record.steps[:1]))
    assert _found(replace(record, lags=_lag(143, 11)))
    assert _found(replace(record, timers={}))


def test_a_key_whose_counter_was_set_back_must_be_blocked_and_replaced():
    record = _record("set-back phone", timers={}, keys={"c0": Key("phone", CHILD_SA, 0, 102)})
    record.steps[1].set_back = {"c0": "phone"}
    assert not _found(replace(record, lags=_lag(100, 4)))
    assert _found(replace(record, lags=_lag(100, 15)))
    record.keys["c0"].used_s = 114
    assert _found(record) == ["the key of phone is used for 14 s after its counter was set back"]


def test_a_blocked_sleeper_is_reported_until_it_wakes_and_gets_a_key():
    record = _record("sleep phone", "set-back phone", "wait 80", "wake phone", ill_health=[(390, ALARM)])
    record.steps[2].set_back = {"c0": "phone"}
    assert not _found(replace(record, lags=_lag(400, 5)))
    assert _found(replace(record, ill_health=[(430, ALARM)]))
    record.steps[2].unreported = ["phone"]
    assert _found(record) == ["all gateways report health, but phone must be blocked"]


def test_a_counter_that_was_set_back_excuses_no_repetition_under_another_key():
    record = _record("set-back phone")
    record.steps[1].set_back = {"000000c0": "phone"}
    sent = [EspPacket(wall_ns=0, source="", destination="", spi=spi, sequence=1) for spi in (0xC0, 0xC1) * 2]
    note_packets(record, Packets(ike=(), esp=tuple(sent)), {})
    assert record.repeated_sequence_numbers == 1


def test_timers_survive_an_excerpt_and_the_ending_waits_for_them():
    history = History("client phone public rekey=0 life=50\nclient tv\nvanish *").excerpt(1)
    assert history.timers == {"phone": Timers(rekey=0, life=50)}
    assert [each.text for each in history.ending()] == ["time-out", "check"]


@pytest.mark.parametrize("traits", ["rekey=soon", "lifetime=5", "rekey=5 rekey=6"])
def test_a_wrong_timer_is_refused(traits):
    with pytest.raises(HistoryError):
        History(f"client phone {traits}")


@pytest.mark.parametrize("mesh", LIVELY_MESHES)
def test_lifetimes_add_only_timers_and_clients_that_vanish_for_good(mesh):
    plain, timed = (each(3, clients=8, faults=6, mesh=mesh) for each in (draw_faults, draw))
    (gone,) = (name for name, state in timed.states.items() if state != plain.states[name])
    added = max(number for number, step in enumerate(timed.steps) if step.text == f"vanish {gone}")
    assert timed.states[gone] == VANISHED
    assert timed.steps[:added] + timed.steps[added + 1 :] == plain.steps
    assert {name: set(filter(is_timer, it)) ^ it for name, it in timed.clients.items()} == plain.clients
    assert timed.timers[gone].rand == 0


@pytest.mark.parametrize("mesh", LIVELY_MESHES)
def test_an_hour_of_ordinary_life_has_its_faults_far_apart(mesh):
    history = draw_life(1, clients=10, minutes=60, mesh=mesh)
    assert history.steps == draw_life(1, clients=10, minutes=60, mesh=mesh).steps
    now_s, times_s = 0, set()
    for step in history.steps:
        now_s += int(step.arguments[0]) if step.verb == "wait" else 0
        times_s |= {now_s} if step.verb in ("fault", "failback") else set()
    times_s = sorted(times_s)
    assert now_s == 3600
    assert len(times_s) >= 10
    assert min(later - earlier for earlier, later in itertools.pairwise(times_s)) >= 180
    assert {"vanish", "sleep", "roam", "expel"} <= {each.verb for each in history.steps}
    assert history.timers.keys() == history.clients.keys()
