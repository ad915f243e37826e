"""The kept schedules with service addresses also hold if every group is committed as a crowd."""

import pytest

from gossipsa.core.failover.hot_standby import groups
from sim.campaigns.kept import kept_schedules
from sim.campaigns.standard import run_schedule
from sim.campaigns.standby import with_standby

SCHEDULES = [each for each in kept_schedules() if " service " in str(each.schedule)]


@pytest.mark.parametrize(
    "kept",
    [
        pytest.param(each, id=each.path.stem, marks=pytest.mark.long if number % 4 else ())
        for number, each in enumerate(SCHEDULES)
    ],
)
def test_no_promise_is_broken(kept, monkeypatch):
    monkeypatch.setattr(groups, "_CROWD_ABOVE", 0)
    assert not run_schedule(with_standby(kept.schedule, armed=True), kept.seed).problem
