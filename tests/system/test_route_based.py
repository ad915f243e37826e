"""Clients of gateways with policies, with a VTI, and with an XFRM interface."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_INTERFACES = {"plain": "wan", "marked": "vti42", "numbered": "ipsec7"}


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("route_based", timeout_s=400)


@pytest.mark.parametrize("when", ["with gossipsa", "killed", "started again"])
@pytest.mark.parametrize("what", ["routes", "policies", "sas"])
def test_kernel_is_as_it_was_without_gossipsa(findings: Findings, when: str, what: str) -> None:
    before = findings["views"]["without gossipsa"][what]
    assert before
    assert findings["views"][when][what] == before


def test_keys_stay_when_gossipsa_is_killed_and_comes_again(findings: Findings) -> None:
    views = findings["views"]
    assert views["killed"]["spis"] == views["started again"]["spis"] == views["with gossipsa"]["spis"]


def test_own_clients_lose_no_ping(findings: Findings) -> None:
    assert len(findings["lost_before"]) == 2 * len(_INTERFACES)
    assert set(findings["lost_before"].values()) == {0}


def test_moved_clients_are_routed_as_their_taker_routes_its_own(findings: Findings) -> None:
    assert findings["moved"]
    assert findings["interfaces"] == _INTERFACES
    assert findings["silent_at_end"] == []


def test_gateway_without_the_interface_says_so_and_takes_no_client_of_it(findings: Findings) -> None:
    assert len(findings["missing_interface_told"]) == 1
    assert findings["serving"]["numbered"] == "c"
