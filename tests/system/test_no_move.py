"""Faults of everything but the gateway: no client moves, and traffic goes on."""

import pytest

from tests.lab.scenarios.no_move import CHARON_RESTART_S, FAULTS
from tests.missed_times import expect_in_time
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("no_move", timeout_s=240)


@pytest.mark.parametrize("fault", FAULTS)
def test_no_client_moves(findings: Findings, fault: str) -> None:
    assert findings["clients"]
    assert findings["faults"][fault]["serving"] == dict.fromkeys(findings["clients"], "a")


@pytest.mark.parametrize("fault", FAULTS)
def test_no_ike_message_is_exchanged(findings: Findings, fault: str) -> None:
    assert findings["faults"][fault]["exchanges"] == {}


def test_clients_can_rekey_afterwards(findings: Findings) -> None:
    assert findings["rekeyed_children"] == findings["rekeyed_ike"] == findings["clients"]


def test_no_sequence_number_is_used_twice(findings: Findings) -> None:
    assert findings["repeated_sequence_numbers"] == []


def test_bystanders_lose_no_ping(findings: Findings) -> None:
    assert findings["bystander_pings_lost"] == 0


@pytest.mark.parametrize("fault", ["gossipsa_killed", "mesh_filtered"])
def test_faults_beside_the_ike_daemon_lose_no_ping(findings: Findings, fault: str) -> None:
    assert set(map(max, findings["faults"][fault]["pings_lost"].values())) == {0}


def test_traffic_goes_on_while_charon_is_away(findings: Findings) -> None:
    silences_s = findings["faults"]["charon_killed"]["silences_s"]
    slow = {name: s for name, s in silences_s.items() if s > CHARON_RESTART_S / 2}
    expect_in_time(not slow, slow, has_ended=findings["answered_at_end"])
