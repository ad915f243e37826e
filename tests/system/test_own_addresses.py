"""IPv6 clients are taken over though nobody named the gateways' IPv6 addresses."""

import pytest

from tests.system.conftest import Findings, RunScenario
from tests.system.takeover_tests import TakeoverTests

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("own_addresses_found", timeout_s=150)


class TestOwnAddressesFound(TakeoverTests):
    """All that holds for every takeover."""
