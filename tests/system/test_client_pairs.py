"""Clients that shared a gateway. The scenario fails by itself if a packet leaves in the clear."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("client_pairs", timeout_s=180)


def test_clients_are_spread_over_two_gateways(findings: Findings) -> None:
    assert any(len(set(pair["gateways"])) == 2 for pair in findings["phases"]["without routes"])


@pytest.mark.parametrize("phase", ["before", "without routes", "after a second failover, without gossipsa"])
def test_without_routes_only_clients_of_one_gateway_reach_each_other(findings: Findings, phase: str) -> None:
    for pair in findings["phases"][phase]:
        assert pair["answered"] == (len(set(pair["gateways"])) == 1), pair


@pytest.mark.parametrize("phase", ["with routes", "after a reboot and a disconnection"])
def test_with_routes_all_connected_clients_reach_each_other(findings: Findings, phase: str) -> None:
    for pair in findings["phases"][phase]:
        assert pair["answered"] == (None not in pair["gateways"]), pair


def test_every_gateway_guards_the_whole_pool_and_no_other(findings: Findings) -> None:
    for rules in findings["rules"].values():
        assert "from 10.99.1.0/24 lookup" in rules
        assert "from 10.99.2." not in rules
