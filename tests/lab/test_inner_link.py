"""A gateway that loses its inner link gives its clients to a standby, unless all have lost theirs."""

import pytest

from tests.lab.conftest import Findings, RunScenario
from tests.missed_times import expect_in_time

pytestmark = pytest.mark.lab

_OUTAGE_MAX_S = 4.0
"""Less than the time for which the scenario watches."""


@pytest.fixture(
    scope="module",
    params=[
        "one",
        *(pytest.param(name, marks=pytest.mark.long) for name in ("fifty", "address_one", "address_fifty")),
    ],
)
def findings(request: pytest.FixtureRequest, run_scenario: RunScenario) -> Findings:
    return run_scenario(f"inner_link_{request.param}", timeout_s=240)


def test_a_fault_of_all_gateways_moves_no_client(findings: Findings) -> None:
    for events in findings["common"].values():
        assert (events["track-failed"], events["track-held-back"], events["track-recovered"]) == (1, 1, 1)
        assert not {"draining", "client-handed-over", "client-moved"} & set(events)


def test_clients_are_soon_served_by_a_standby(findings: Findings) -> None:
    assert findings["left_at_a"] == 0
    silence_s = max(findings["silences_s"].values())
    expect_in_time(silence_s <= _OUTAGE_MAX_S, silence_s, has_ended=findings["answered_at_end"])


def test_no_client_reconnects_and_others_lose_nothing(findings: Findings) -> None:
    assert findings["new_connections"] == 0
    assert findings["repeated_sequence_numbers"] == []
    assert findings["bystander_pings_lost"] == 0


def test_status_says_why(findings: Findings) -> None:
    assert "interface lan: has no carrier" in findings["status"]
