"""Clients with additional key exchanges are carried like others, with the keys that follow from them."""

import pytest

from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    found = run_scenario("key_exchanges", timeout_s=150)
    if "too_old" in found:
        pytest.skip(f"strongSwan {found['too_old']} has no additional key exchanges")
    return found


def test_clients_go_on_elsewhere_whatever_was_rekeyed(findings: Findings) -> None:
    names = findings["clients"]
    assert findings["rekeyed_ike"] == names[:2]
    assert findings["rekeyed_children"] == names[1:3]
    assert findings["all_moved"]
    assert findings["receiving"] == names
    assert findings["new_connections"] == 0


def test_they_can_rekey_at_the_taker(findings: Findings) -> None:
    assert findings["rekeyed_after"] == [findings["clients"]] * 2
