"""Site to site: the networks behind a peer are found at the gateway that took it."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_SITES = ("calling", "called")


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("sites", timeout_s=150)


@pytest.mark.parametrize("what", ["routes", "policies", "sas"])
def test_gossipsa_changes_nothing_for_sites_of_its_own_gateway(findings: Findings, what: str) -> None:
    assert findings["before"][what]
    assert findings["with_gossipsa"][what] == findings["before"][what]


def test_sites_are_reached_beside_gossipsa(findings: Findings) -> None:
    assert set(findings["answered_before"].values()) == {3}


@pytest.mark.parametrize("site", _SITES)
def test_site_moves_with_all_its_children(findings: Findings, site: str) -> None:
    assert findings["serving"][site] in ("b", "c")
    assert findings["children"][site] == 3


@pytest.mark.parametrize("site", _SITES)
def test_every_network_reaches_the_site(findings: Findings, site: str) -> None:
    answered = {path: count for path, count in findings["answered_after"].items() if path.startswith(site)}
    assert len(answered) == 3
    assert set(answered.values()) == {3}


@pytest.mark.parametrize(("site", "network"), [("calling", "10.50.1.0/24"), ("called", "10.50.2.0/24")])
def test_network_is_announced_by_the_taker_alone(findings: Findings, site: str, network: str) -> None:
    announcing = [
        gateway
        for gateway, routes in findings["announced"].items()
        if any(route.startswith(network) for route in routes)
    ]
    assert announcing == [findings["serving"][site]]


def test_a_site_that_may_have_moved_unseen_is_guarded_before_charon_drops_it(run_scenario):
    findings = run_scenario("site_dropped_unseen", timeout_s=150)
    assert findings["answered_before"] == {"data": 3}
    assert 0 < findings["received"] < findings["sent"]
    assert not findings["clear_text"]
    assert not findings["policies"], "a policy would also block a specific route to the site"
