"""Two gateways with one IKE_SA recover even if their announcements do not name it, as in version 0.2.0."""

import pytest
from msgspec.structs import replace

from gossipsa.core.model.failover_messages import Ownership
from sim.campaigns.marks import watched
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule

RUNS = {
    "adopted-client-claimed": (
        1,
        "g3 c1; 0 timers short; 0 share off; 0 defer off; 0 rekey c1 ike; 2000 divide g2,c1|g1,g3 +9000; "
        "5000 kill g2 +500; 9000 leave g1 +6000",
    ),
    "same-connection-two-ids": (
        1540,
        "g5 c3; 0 timers short; 0 share off; 0 defer off; 0 rekey c1 ike; 0 rekey c2 ike; 0 rekey c3 ike; 0 "
        "crash g3 +7823; 565 oneway g4,g2,g5,g1 g3,g1,g2,g5 all +6007; 6300 divide g4,g5,g3,c2|g1,g2,c1,c3 "
        "+1620; 6679 jump g4 600; 7629 kill g2 +1086; 10001 kill g1 +3040",
    ),
    "unanswered-request-recovered": (
        4061,
        "g3 c4; 0 timers short; 0 share off; 0 defer off; 0 divide g1,c2,c3,c1|g2,g3,c4 +6682; 11 leave g1 "
        "+4406; 384 refuse g2 limits EEXIST 3; 776 burst c1 40230; 5025 kill g3 +4714; 5388 stall g2 +62; "
        "8944 reconnect c2 g3; 8955 crash g2 +5203; 10514 oneway g3,g1 c4,g3,c1,g1,c3,c2 stream +6258; "
        "10980 charon g2 +3485; 11215 suspend g2 +3223; 11584 weather loss=1 double=5 late_ms=500 corrupt=5 "
        "+5027; 0 noreport",
    ),
}
"""By the mark that it must reach, a seed and a schedule."""


@pytest.mark.parametrize("mark", RUNS)
def test_schedule_reaches_its_mark_and_breaks_no_promise(mark: str, monkeypatch: pytest.MonkeyPatch) -> None:
    named = Ownership.under_another_id
    monkeypatch.setattr(
        Ownership, "under_another_id", lambda old, new, **_: replace(named(old, new), ike_sa=None)
    )
    seed, schedule = RUNS[mark]
    with watched([mark]) as reached:
        outcome = run_schedule(parse_schedule(f"{schedule}; 0 nostore"), seed)
    assert outcome.violation is None, outcome.violation
    assert mark in reached
