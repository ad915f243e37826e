"""Clients that connect to a gateway while it takes others over notice nothing."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("others_connect", timeout_s=150)


def test_no_ike_sa_is_destroyed_while_it_is_set_up(findings: Findings) -> None:
    assert findings["set_ups_destroyed"] == {"b": 0, "c": 0}
    assert len(findings["newcomers_connected"]) == findings["newcomers"]


def test_every_client_of_the_dead_gateway_moves(findings: Findings) -> None:
    assert findings["all_moved"]
    assert findings["receiving"] == findings["clients"]


def test_segments_are_switched_for_many_clients_at_once(findings: Findings) -> None:
    assert 0 < sum(findings["segments_switched"].values()) <= len(findings["clients"]) / 3
