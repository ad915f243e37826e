"""A strongSwan client whose message IDs are out of sync is rekeyed on the IKE_SA that it has."""

import pytest

from tests.system.conftest import RunScenario

pytestmark = pytest.mark.lab


def test_client_is_rekeyed_from_behind_and_from_ahead(run_scenario: RunScenario) -> None:
    findings = run_scenario("message_ids", timeout_s=400)
    clients = findings["clients"]
    assert findings["rekeyed"] == {"behind": clients, "unrepaired": [], "ahead": clients}
    assert findings["receiving"] == clients
    assert findings["last_ike_sas"] == [findings["first_ike_sa"]] * 2


def test_rekey_of_the_ike_sa_survives_the_loss_of_its_response(run_scenario: RunScenario) -> None:
    findings = run_scenario("undelivered_ike_sa", timeout_s=400)
    assert findings["outcomes"] == [{"has_new_response": True, "receiving": 1}] * 2


def test_lost_response_to_an_ike_rekey_needs_no_service_address(run_scenario: RunScenario) -> None:
    findings = run_scenario("undelivered_ike_sa_at_own_address", timeout_s=400)
    assert findings["outcomes"] == [{"has_new_response": True, "receiving": 1}]
