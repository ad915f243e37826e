"""A standby soon finds the message ID of a client whose record lists requests that it has long accepted."""

import pytest

from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule

_SCHEDULE = (
    "g4 c12; 0 timers short; 0 share off; 0 defer off; 0 service lan; 0 weather loss=8 late_ms=80 "
    "corrupt=1 +3411; 0 steps 50 +11530; 0 forward 8; 972 burst c3 2172968; 1125 burst c3 3653826; 1243 "
    "roam c2; 2512 crash g1 +4745; 2822 interrupt any renumber 3 kill +2894; 7361 return 1000; 7670 "
    "crash g4 +2574; 8337 linger g4 +3069; 9281 deny g4 +6705; 10071 suspend g2 +1651; 10948 rekey c3 "
    "esp; 11355 linger g4 +5533"
)


@pytest.mark.long
def test_failback_after_a_restart_during_a_reclaim_is_short() -> None:
    outcome = run_schedule(parse_schedule(_SCHEDULE), 12000116)
    assert outcome.violation is None, outcome.violation
