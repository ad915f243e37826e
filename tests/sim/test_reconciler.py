"""What the reconciler retries and repairs, judged from the client's side."""

import pytest

from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.scenarios.scenario import with_fates

pytestmark = pytest.mark.usefixtures("standby")

_RECLAIM = "0 oneway g2 c1 ike +6000; 100 drain g1 +6000"


@pytest.mark.parametrize(
    ("faults", "event"),
    [
        ("0 refuse g1 block ENOMEM 1; 500 charon g1 +1500", "client-restored"),
        ("0 refuse g1 add ENOMEM 1; 500 charon g1 +1500", "client-restored"),
        ("470 rekey c1 esp; 500 charon g1 +1500", "host-repaired"),
        ("0 refuse g1 numbers ENOMEM 2; 500 charon g1 +1500", "host-repaired"),
        ("0 interrupt any restore 6 hang +3000; 500 charon g1 +100; 500 steps 500 +5000", "client-restored"),
        ("0 quirk c1 no-rekey; 0 refuse g1 numbers ENOMEM 2; 500 charon g1 +1500", "client-restored"),
        (f"0 refuse g1 numbers ENOMEM 1; {_RECLAIM}", "move-refused"),
    ],
)
def test_client_stays_served_by_its_gateway(faults: str, event: str) -> None:
    outcome = with_fates(run_schedule(parse_schedule(f"g2 c1; {faults}"), 1))
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    assert outcome.fates == {"c1": Fate.SERVED}
    assert outcome.cluster.trace.counts[event] == 1
    assert not outcome.cluster.trace.counts["client-released"]


def test_takeover_is_retried_with_a_fresh_range_after_a_refused_write() -> None:
    schedule = "g2 c1; 0 defer off; 0 service route; 0 refuse g2 numbers ENOMEM 2; 100 crash g1 +6000"
    outcome = with_fates(run_schedule(parse_schedule(schedule), 1))
    assert outcome.fates == {"c1": Fate.SERVED}
    counts = outcome.cluster.trace.counts
    assert counts["client-failed"] == 1
    assert not counts["host-repaired"], "the core offered the spent range again"
