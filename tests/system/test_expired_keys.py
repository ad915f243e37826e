"""No gateway's kernel accepts a packet under an expired key, and the client keeps its session."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("expired_keys", timeout_s=420)


def test_key_that_has_expired_does_not_fail_over(findings: Findings) -> None:
    assert findings["accepted_after_failover"] == 0


def test_imported_key_expires_while_charon_hangs(findings: Findings) -> None:
    assert findings["accepted_before_expiry"] > 0
    assert findings["accepted_during_hang"] == 0


def test_client_gets_new_keys_on_its_ike_sa(findings: Findings) -> None:
    assert findings["rekeyed"] == [findings["clients"]] * 2
    assert findings["kept_ike_sa"]
    assert findings["accepted_at_end"] > 0
    assert findings["pings_lost_at_end"] == 0
    assert not {"client-not-served", "repair-failed", "host-repaired"} & set(findings["reported"])
