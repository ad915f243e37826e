"""A mesh with too little CPU does less, and stays together: late members pass no hasty verdicts."""

import pytest

from gossipsa.core.swim.outputs import MemberFailed, MemberSuspected
from gossipsa.core.swim.settings import MILLISECOND_NS, SECOND_NS
from gossipsa.core.swim.suspicion import LocalHealth
from sim.mesh.crowd import Crowd


@pytest.mark.parametrize("seed", [1, 2])
def test_members_started_at_once_on_too_few_processors_come_together(seed: int) -> None:
    """Before they were patient, half of them suspected each other for half a minute."""
    crowd = Crowd(24, seed=seed, processors=2, turn_ns=8 * MILLISECOND_NS)
    for name in crowd.names:
        crowd.start(name)
    assert crowd.run(30 * SECOND_NS, until=crowd.agreed) < 15 * SECOND_NS
    assert crowd.count(MemberSuspected) == crowd.count(MemberFailed) == 0


def test_patience_follows_lasting_lateness_and_hardly_a_single_stall() -> None:
    health = LocalHealth(score_max=4)
    for now_ms in range(0, 1_000, 50):
        health.late(0, now_ns=now_ms * MILLISECOND_NS)
    health.late(100 * MILLISECOND_NS, now_ns=1_100 * MILLISECOND_NS)
    assert health.patience_ns < 20 * MILLISECOND_NS
    for now_ms in range(2_000, 6_000, 500):
        health.late(400 * MILLISECOND_NS, now_ns=now_ms * MILLISECOND_NS)
    assert 390 * MILLISECOND_NS < health.patience_ns <= 400 * MILLISECOND_NS
    health.late(0, now_ns=7 * SECOND_NS)
    assert health.patience_ns == 0


def test_host_that_stood_still_for_long_waits_for_nothing_that_long() -> None:
    health = LocalHealth(score_max=4)
    health.late(0, now_ns=SECOND_NS)
    health.late(30 * SECOND_NS, now_ns=31 * SECOND_NS)
    assert health.patience_ns <= SECOND_NS
