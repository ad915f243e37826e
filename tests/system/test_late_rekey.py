"""A strongSwan client whose new CHILD_SA only its former owner has gets another one."""

import pytest

from tests.system.conftest import RunScenario

pytestmark = pytest.mark.lab


def test_client_has_traffic_again_on_the_same_ike_sa(run_scenario: RunScenario) -> None:
    findings = run_scenario("late_rekey", timeout_s=300)
    assert (findings["takeovers"], findings["keeps_ike_sa"]) == (2, True)
