"""A standby is armed without any change to its host, and its messages equal what charon installs."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def armed(run_scenario: RunScenario) -> Findings:
    return run_scenario("armed", timeout_s=300)


def test_arming_changes_neither_the_kernel_nor_charon(armed: Findings) -> None:
    assert armed["armed"] == armed["unarmed"]


def test_derived_sas_and_policies_equal_those_of_charon(armed: Findings) -> None:
    assert armed["imported_early"] == 0
    assert len(armed["of_charon"]) == 40
    assert armed["of_gossipsa"] == armed["of_charon"]


@pytest.mark.parametrize(
    "name", ["armed", pytest.param("armed_killed_after_sending", marks=pytest.mark.long)]
)
def test_sessions_survive_a_kill_between_sending_and_import(run_scenario: RunScenario, name: str) -> None:
    found = run_scenario(name, timeout_s=300)
    assert found["served_by_kernel"] == found["rekeyed"] == found["served"] == found["clients"]
    assert (found["new_connections"], found["bystander_pings_lost"]) == (0, 0)
    assert found["repeated_sequence_numbers"] == []
