"""Clients of real IKE daemons notice nothing of an upgrade from the previous release, and back."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab


def test_no_client_moves_or_misses_a_packet(run_scenario: RunScenario) -> None:
    findings: Findings = run_scenario("rolling_upgrade", timeout_s=300)
    assert findings["upgraded"] == ["", "a", "ab", "ab", "b"]
    assert len(findings["same_ike_sas"]) == findings["clients"] == 6
    assert findings["serving"] == ["a"]
    assert findings["pings_lost"] == 0
    assert findings["went_wrong"] == {}
    assert len(findings["absences_s"]) == 4
