"""Clients of many kinds, whose gateway's power is cut."""

import pytest

from tests.system.conftest import Findings, RunScenario
from tests.system.takeover_tests import TakeoverTests

pytestmark = pytest.mark.lab

_SCENARIOS = (
    "takeover_one",
    "takeover_fifty",
    pytest.param("takeover_ipv6_outside", marks=pytest.mark.long),
    "takeover_certificates_and_both_families_inside",
    pytest.param("takeover_eap", marks=pytest.mark.long),
)


@pytest.fixture(scope="module", params=_SCENARIOS)
def findings(request: pytest.FixtureRequest, run_scenario: RunScenario) -> Findings:
    return run_scenario(request.param, timeout_s=150)


class TestTakeover(TakeoverTests):
    """The same of each kind."""
