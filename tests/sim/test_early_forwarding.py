"""Clients of a service address get traffic before they have answered (rule R10)."""

from contextlib import nullcontext

import pytest

from gossipsa.core.failover.state.attempt import TakeoverAttempt
from sim.campaigns.marks import watched
from sim.campaigns.standard import run_schedule
from sim.checkers.sequence_numbers import NumbersAreUsedOnce
from sim.engine.observations import EspSent
from sim.faults.schedule import parse_schedule
from sim.mutations.mutation import patched

pytestmark = pytest.mark.long


def test_clients_that_wait_for_their_redirect_have_traffic() -> None:
    with watched(["installing + installed ahead"]) as reached:
        outcome = run_schedule(
            parse_schedule("g2 c6; 0 service lan; 0 forward 2; 0 defer 100; 0 arm; 100 crash g1 +3000"), 2
        )
    assert outcome.violation is None
    assert reached
    assert outcome.cluster.trace.counts["client-forwarding"] == 3


_WITHDRAWS_CEILINGS = property(lambda attempt: attempt.epoch)


@pytest.mark.parametrize("has_bug", [False, True])
def test_next_holder_continues_above_the_numbers_of_a_failed_takeover(has_bug: bool) -> None:
    """No checker sees the planted bug, because a reclaim soon raises the numbers."""
    schedule = "g3 c1; 0 service lan; 0 forward 64; 100 crash g1 +5000; 100 oneway g3 c1 ike +4000"
    first_numbers: dict[str, int] = {}

    def note(_: NumbersAreUsedOnce, sent: EspSent) -> None:
        first_numbers.setdefault(sent.gateway, sent.first)

    bug = patched(TakeoverAttempt, "ended_claim", _WITHDRAWS_CEILINGS) if has_bug else nullcontext()
    with bug, patched(NumbersAreUsedOnce, "observe", note):
        run_schedule(
            parse_schedule(f"{schedule}; 0 defer 100; 0 arm; 2000 drain g3 +2000; 0 steps 500 +4000"), 2
        )
    assert list(first_numbers) == ["g1", "g3", "g2"]
    assert (first_numbers["g2"] < first_numbers["g3"]) == has_bug
