"""Gateways whose tracked checks fail, in the simulator."""

import pytest

from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule
from sim.mutations.mutation import Mutation, search
from sim.tracking.campaign import draw_tracking_schedule
from sim.tracking.planted_bugs import PLANTED_BUGS

pytestmark = pytest.mark.usefixtures("standby")

BOTH_METHODS = pytest.mark.parametrize("method", ["", "; 0 service lan"], ids=["redirect", "address"])


def moves(schedule: str, **planted) -> list[str]:
    """Run a schedule, and return the moves of its clients."""
    outcome = run_schedule(parse_schedule(schedule), 1, **planted)
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
    lines = outcome.cluster.trace.lines()
    return [line.partition("moved from ")[2] for line in lines if "moved from g" in line]


@BOTH_METHODS
def test_a_client_leaves_and_fails_back(method: str) -> None:
    assert moves(f"g2 c1; 0 return 1000; 0 break g1 link +2000{method}") == ["g1 to g2", "g2 to g1"]


@BOTH_METHODS
def test_a_shared_fault_moves_no_client_but_a_second_fault_does(method: str) -> None:
    assert moves(f"g2 c1; 0 break g1,g2 ping +6000; 3000 break g1 link +2000{method}") == ["g1 to g2"]


@BOTH_METHODS
@pytest.mark.installs_singly
def test_a_faulty_gateway_takes_over_when_the_healthy_one_dies(method: str) -> None:
    schedule = f"g2 c1; 0 break g1 link +9000; 4000 crash g2 +5000{method}"
    assert moves(schedule) == ["g1 to g2", "g2 to g1"]


def test_a_flapping_link_moves_a_client_once() -> None:
    assert moves("g2 c1; 0 return 1000; 0 flap g1 link 1500 +9000") == ["g1 to g2", "g2 to g1"]


def test_a_restart_during_a_shared_fault_attracts_no_client() -> None:
    assert moves("g2 c1; 0 break g1,g2 ping +6000; 2000 leave g2 +1000") == []


@pytest.mark.parametrize("bug", [pytest.param(each, id=each.name) for each in PLANTED_BUGS])
def test_planted_bug_is_found(bug: Mutation) -> None:
    finding = search(bug, first_seed=bug.first_seed, seeds_max=6)
    assert finding.checker == bug.checker, finding.violation


@pytest.mark.long
@pytest.mark.installs_singly  # A random fault can strike before a standby is armed.
@pytest.mark.parametrize("seed", range(8))
def test_a_seed_of_the_campaign_breaks_no_promise(seed: int) -> None:
    outcome = run_schedule(draw_tracking_schedule(seed), seed)
    assert outcome.violation is None, f"{outcome.violation}\n{outcome.reproduction}"
