"""The simulator's charon runs its timers as a real one does."""

import itertools
import statistics

import pytest

from sim.timers.prediction import GONE, predict
from tests.lab.scenarios.charon_timers import (
    AWAY,
    AWAY_S,
    CASES,
    IDLE,
    QUIET_FROM_S,
    RANDOM,
    RANDOM_CHILD,
    RANDOM_IKE,
    SILENT,
    UNTIL_S,
)

pytestmark = [pytest.mark.lab, pytest.mark.long]

_CLOSE_S = 3.0
"""charon counts in whole seconds, and the clients connect within a second of each other."""


@pytest.fixture
def observed(run_scenario):
    return run_scenario("charon_timers", timeout_s=UNTIL_S + 120)["events"]


@pytest.mark.parametrize("name", CASES)
def test_each_timer_strikes_when_the_model_says(observed, name):
    case = CASES[name]
    predicted = predict(
        case.settings,
        until_s=UNTIL_S,
        idle_from_s={IDLE: QUIET_FROM_S, AWAY: 0}.get(case.habit),
        silent_from_s=QUIET_FROM_S if case.habit == SILENT else None,
        away_s=AWAY_S if case.habit == AWAY else None,
        is_behind_nat=True,
    )
    if case.habit == AWAY:
        predicted.insert(0, (AWAY_S[0], GONE))
    real, model = (
        {event: [at_s for at_s, it in events if it == event and at_s < UNTIL_S] for _, event in events}
        for events in (observed[name], predicted)
    )
    assert real == {event: pytest.approx(times_s, abs=_CLOSE_S) for event, times_s in model.items()}


@pytest.mark.parametrize(("settings", "event"), [(RANDOM_IKE, "ike-rekey"), (RANDOM_CHILD, "child-rekey")])
def test_rand_time_advances_rekeys_as_in_the_model(observed, settings, event):
    """Each SA of a CHILD_SA draws its own advance, which moves the mean by 2 s from that of an IKE_SA.

    strongSwan 5.9 rounds the advance of a CHILD_SA up, where the model rounds it down.
    """

    def intervals_s(runs):
        times_s = (sorted({0, *(at_s for at_s, each in run if each == event)}) for run in runs)
        return [later - earlier for run in times_s for earlier, later in itertools.pairwise(run)]

    real = intervals_s(observed[name] for name, case in RANDOM.items() if case.settings == settings)
    model = intervals_s(predict(settings, until_s=UNTIL_S, seed=seed) for seed in range(20))
    for figure, close_s in ((min, 1.5), (max, 3), (statistics.mean, 1.8), (statistics.stdev, 1)):
        assert figure(real) == pytest.approx(figure(model), abs=close_s), figure.__name__
