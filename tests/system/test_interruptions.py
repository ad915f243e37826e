"""Killing or stalling either daemon during an installation repeats no sequence number.

A scenario itself fails if a packet passes in the clear, or if a client ends without traffic or cannot rekey.
"""

import pytest

from tests.lab.scenarios.interruptions import CRITICAL_STEPS
from tests.system.conftest import RunScenario

pytestmark = pytest.mark.lab


def test_late_import_sends_only_under_decoy_keys(run_scenario: RunScenario) -> None:
    findings = run_scenario("late_imports", timeout_s=240)
    assert len(findings["cases"]) == 3
    assert findings["repeated_sequence_numbers"] == []
    assert findings["real_packets"] > findings["decoy_packets"] > 0


def test_replaced_child_sa_does_not_move(run_scenario: RunScenario) -> None:
    assert run_scenario("late_imports", timeout_s=240)["children_per_client"] == 1


@pytest.mark.long
@pytest.mark.parametrize("procedures", ["restores", "moves", "deferred_imports"])
def test_no_interruption_repeats_a_number(run_scenario: RunScenario, procedures: str) -> None:
    findings = run_scenario(f"interrupted_{procedures}", timeout_s=3_000)
    assert findings["repeated_sequence_numbers"] == []
    assert findings["real_packets"] > findings["decoy_packets"]
    for step in CRITICAL_STEPS:
        assert len({case["fault"] for case in findings["cases"] if step in case["before"]}) == 5, step
