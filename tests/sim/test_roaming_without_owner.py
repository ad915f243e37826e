"""A client roams after its owner has died, and before a standby has reached it."""

import pytest

from sim.fates import Fate
from sim.scenarios.scenario import with_fates
from sim.schedule import parse_schedule
from sim.standard import run_schedule


@pytest.mark.parametrize(("gateways", "down_ms"), [(2, 3_000), (3, 3_000), (3, 16_000)])
@pytest.mark.parametrize("roams_ms", [501, 700, 900])
def test_restarted_owner_leads_the_standbys_to_the_client(gateways, down_ms, roams_ms):
    schedule = parse_schedule(f"g{gateways} c1; 500 crash g1 +{down_ms}; {roams_ms} roam c1")
    outcome = with_fates(run_schedule(schedule, 1))
    assert outcome.violation is None
    assert outcome.fates == {"c1": Fate.SERVED}
