"""The kernel carries clients before charon has them, and a failure in between loses none."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_LONG = ("_ipv6", "_interfaces", "_gossipsa_killed", "_charon_killed")


@pytest.fixture(scope="module", params=["", *(pytest.param(name, marks=pytest.mark.long) for name in _LONG)])
def findings(request: pytest.FixtureRequest, run_scenario: RunScenario) -> Findings:
    return run_scenario(f"kernel_first{request.param}", timeout_s=300)


def test_most_clients_have_traffic_before_their_import(findings: Findings) -> None:
    imported = sum(findings["reported"][name].get("client-imported", 0) for name in "bc")
    assert imported > len(findings["clients"]) // 2
    assert findings.get("imported_before", 0) < imported


def test_only_clients_of_a_service_address_have_traffic_before_they_answer(findings: Findings) -> None:
    early = sum(findings["reported"][name].get("client-forwarding", 0) for name in "bc")
    assert early == 0 if "drained_s" in findings else early > len(findings["clients"]) // 2


def test_every_client_can_rekey_with_its_new_owner(findings: Findings) -> None:
    assert findings["rekeyed"] == len(findings["clients"])
    assert findings.get("rekeyed_early") != 0


def test_connections_survive_and_no_number_is_repeated(findings: Findings) -> None:
    assert not findings["tcp_error"]
    assert findings["new_connections"] == 0
    assert findings["repeated_sequence_numbers"] == []


@pytest.mark.long
def test_strongswan_accepts_gossipsas_responses_and_then_roams_and_rekeys(run_scenario: RunScenario) -> None:
    found = run_scenario("kernel_first_liveness_checks", timeout_s=300)
    assert not found["imported_early"]
    assert min(found["checks_with_nat_detection"], found["responses_with_it"]) >= 3 * 16
    assert found["updates"] >= found["kept"] == found["rekeyed"] == found["receiving"] == 16
    assert not found["corrections"]
