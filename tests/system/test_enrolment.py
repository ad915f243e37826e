"""From strongSwan gateways to a mesh by the commands of the manual."""

import pytest

from tests.missed_times import expect_in_time
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

MINUTE_S = 60


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("mesh_enrolled", timeout_s=150)


def test_init_finds_charon_and_the_address_of_its_clients(findings: Findings) -> None:
    for name, said in findings["found"].items():
        assert "connections: roadwarriors" in said, name
        assert "marks" in said.partition("pools: ")[2], name
    assert 'listen = "10.0.2.2:7946"' in findings["found"]["a"]


def test_each_gateway_is_a_member_within_a_minute(findings: Findings) -> None:
    slowest_s = max(findings["seconds_by_gateway"].values())
    expect_in_time(slowest_s < MINUTE_S, slowest_s, has_ended=True)
    together_s = findings["seconds_together"]
    expect_in_time(together_s < len(findings["found"]) * MINUTE_S, together_s, has_ended=True)


def test_clients_of_a_dead_gateway_go_on_elsewhere(findings: Findings) -> None:
    assert findings["all_moved"]


def test_doctor_finds_no_problem_where_there_is_none(findings: Findings) -> None:
    diagnosis = findings["doctor"]
    assert [finding for finding in diagnosis["findings"] if finding["severity"] == "problem"] == []
    assert [gap for gap in diagnosis["not_checked"] if gap["required"]] == []
    assert {"connections", "secrets", "mesh"} <= set(diagnosis["healthy"])
    # No setting avoids the warning about the release of Debian 13.
    is_crash = {
        "6.0.1 can crash" in each["cause"] for each in diagnosis["findings"] if each["check"] == "charon"
    }
    assert "charon" in diagnosis["healthy"] or is_crash == {True}
