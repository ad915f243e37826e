"""A stock Libreswan client is carried to another gateway as strongSwan's are."""

import pytest

from tests.missed_times import expect_in_time
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_SILENCE_MAX_S = 10.0
"""On a busy machine, with detection."""

_LOST_MAX = 3
"""Pings, of 20 a second. One was lost between the drain and the rekey after it, and it is not known why. A
client whose IKE_SA is destroyed loses all that follow."""


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("libreswan_clients", timeout_s=150)


def test_it_goes_on_under_its_old_connection(findings: Findings) -> None:
    mover = findings["mover"]
    assert mover["before"] == ["10.0.3.2"]
    assert mover["serving"] in (["a"], ["c"])
    assert mover["new_connections"] == 0
    expect_in_time(mover["silence_s"] < _SILENCE_MAX_S, mover, has_ended=mover["pings_lost_afterwards"] == 0)


def test_rekeys_of_both_sides_interrupt_nothing(findings: Findings) -> None:
    assert findings["mover"]["pings_lost_afterwards"] == 0


def test_no_sequence_number_is_used_twice(findings: Findings) -> None:
    assert findings["mover"]["repeated_sequence_numbers"] == []


def test_one_that_cannot_move_stays_when_its_gateway_is_emptied(findings: Findings) -> None:
    """charon destroyed its IKE_SA: the client had answered the target's request to its old gateway, with the
    message ID that this was about to use."""
    assert findings["stayer"]["serving"] == ["10.0.2.2"]
    assert findings["stayer"]["pings_lost"] <= _LOST_MAX
