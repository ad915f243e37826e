"""A gateway's own clients do not notice gossipsa: nothing in the kernel changes for them."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("own_clients", timeout_s=150)


@pytest.mark.parametrize("step", ["started", "killed", "started again"])
@pytest.mark.parametrize("what", ["sas", "policies", "routes"])
def test_kernel_stays_as_the_ike_daemon_made_it(findings: Findings, step: str, what: str) -> None:
    assert findings["sas"] == 6
    assert findings["changes"][step][what] == []


def test_no_packet_is_lost(findings: Findings) -> None:
    assert findings["pings_lost"] == 0
