"""Clients go on at a gateway that knew nothing of them, by the tickets that their helper keeps."""

import pytest

from tests.missed_times import expect_in_time
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_SILENCE_S = 60.0
"""About 2 s for the first scenario, and 40 s for 200 clients on one processor. Whoever has to connect anew is
silent for minutes."""
_LONG = (
    "tickets_of_many",
    "tickets_where_copies_died",
    "tickets_from_another_network",
    "tickets_beside_a_revoked_gateway",
)


@pytest.fixture(
    scope="module", params=["tickets", *(pytest.param(name, marks=pytest.mark.long) for name in _LONG)]
)
def findings(request: pytest.FixtureRequest, run_scenario: RunScenario) -> Findings:
    return run_scenario(request.param, timeout_s=280)


def test_every_client_goes_on_without_a_new_connection(findings: Findings) -> None:
    assert findings["receiving"] == sorted(findings["clients"])
    assert not {"a", *findings["expelled"]}.intersection(findings["serving"].values())
    assert findings["new_connections"] == 0
    silence_s = max(findings["silences_s"].values())
    expect_in_time(silence_s < _SILENCE_S, silence_s, has_ended=findings["answered_at_end"])


def test_clients_can_rekey_afterwards(findings: Findings) -> None:
    assert findings["rekeyed_children"] == findings["rekeyed_ike"] == findings["rekeys_wanted"]


def test_helper_says_that_it_has_tickets(findings: Findings) -> None:
    assert "The client agent holds a failover ticket." in findings["status"]


def test_nobody_else_notices(findings: Findings) -> None:
    assert findings["complaints_of_charons"] == []
    # Those of gateway b die with it.
    assert findings["bystander_pings_lost"] == 0 or "b" in findings["died"]
    assert findings["repeated_sequence_numbers"] == []
