"""No address of a moved client is leased again by the gateway that it came from."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("forgotten_leases", timeout_s=150)


def test_pool_is_shut_until_gossipsa_knows_who_has_which_address(findings: Findings) -> None:
    assert findings["leased_before_gossipsa"] is None


def test_new_clients_get_addresses_that_nobody_has(findings: Findings) -> None:
    assert findings["all_moved"]
    leased = list(findings["leased"].values())
    assert None not in leased
    assert set(leased).isdisjoint(findings["held"].values())
    assert len(set(leased)) == 3
    assert findings["clashes"] == []


def test_moved_clients_stay_where_they_are(findings: Findings) -> None:
    assert {findings["serving"][name] for name in findings["held"]}.isdisjoint({"a"})
    assert {findings["serving"][name] for name in findings["leased"]} == {"a"}
