"""A taker without a sequence number left for a client's keys: it takes the client, and has them replaced."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("no_numbers", timeout_s=420)


def test_every_client_goes_on_at_the_last_taker(findings: Findings) -> None:
    assert findings["moved"] == [True, True, True]
    assert findings["new_connections"] == 0
    assert {name: lost for name, lost in findings["pings_lost_afterwards"].items() if any(lost)} == {}


def test_taker_sends_nothing_until_the_keys_are_replaced(findings: Findings) -> None:
    assert findings["reported"]["b"]["no-lane"] >= len(findings["clients"])
    assert findings["sent_under_old_keys"] == 0
    assert findings["rekeyed"] == findings["clients"]
    assert findings["repeated_sequence_numbers"] == []


def test_clients_can_rekey_afterwards(findings: Findings) -> None:
    assert findings["rekeyed_children"] == findings["rekeyed_ike"] == findings["clients"]
