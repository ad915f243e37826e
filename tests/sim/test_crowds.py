"""The kept schedules with service addresses also hold if every group is committed as a crowd."""

import pytest

from gossipsa.core.failover._hot_standby import groups
from sim.kept import kept_schedules
from sim.standard import run_schedule
from sim.standby import with_standby

SCHEDULES = [each for each in kept_schedules() if " service " in str(each.schedule)]
# Three gateways hold the address, and one gets the response to another's request.
RACE = pytest.mark.xfail(strict=True, reason="known-races.md: a service address does not identify a gateway")


@pytest.mark.parametrize(
    "kept",
    [
        pytest.param(each, id=each.path.stem, marks=pytest.mark.long if number % 4 else ())
        for number, each in enumerate(SCHEDULES)
    ],
)
def test_no_promise_is_broken(kept, monkeypatch, request):
    if kept.path.stem == "reclaim_reaches_a_client_that_is_far_ahead":
        request.applymarker(RACE)
    monkeypatch.setattr(groups, "_CROWD_ABOVE", 0)
    assert not run_schedule(with_standby(kept.schedule, armed=True), kept.seed).problem
