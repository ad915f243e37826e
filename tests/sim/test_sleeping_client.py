"""A client sleeps while its gateway dies: both replicas call it in turns, until it wakes."""

import pytest

from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule

pytestmark = pytest.mark.usefixtures("standby")


@pytest.mark.installs_singly
def test_client_that_sleeps_for_eight_minutes_uses_up_no_numbers() -> None:
    """Each try raised the ceiling of the other replica: after seven minutes none had a lane any more, and the
    client had to wait for a rekey when it woke."""
    outcome = run_schedule(parse_schedule("g3 c1; 400 oneway g2,g3 c1 ike +480000; 500 crash g1 +490000"), 0)
    counts = outcome.cluster.trace.counts
    assert outcome.violation is None
    assert counts["client-held"] > 30
    assert counts["client-moved"] == 1
    assert counts["no-lane"] == 0
