"""Clients behind a NAT that keeps strangers out go on at another gateway, if their helper opened it."""

import pytest

from tests.missed_times import expect_in_time
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_SILENCE_S = 60.0
"""About 1 s for a few clients, and 40 s for 200 on one processor. Whoever has to connect anew is silent for
minutes."""


@pytest.fixture(
    scope="module",
    params=[
        pytest.param("doors_open", marks=pytest.mark.long),
        pytest.param("doors_open_for_each", marks=pytest.mark.long),
        "doors_open_ipv6",
        pytest.param("doors_open_for_many", marks=pytest.mark.long),
        pytest.param("doors_beside_no_nat", marks=pytest.mark.long),
    ],
)
def findings(request: pytest.FixtureRequest, run_scenario: RunScenario) -> Findings:
    return run_scenario(request.param, timeout_s=280)


def test_every_client_goes_on_at_another_gateway(findings: Findings) -> None:
    assert findings["receiving"] == sorted(findings["clients"])
    assert "a" not in findings["serving"].values()
    assert findings["new_connections"] == 0
    silence_s = max(findings["silences_s"].values())
    expect_in_time(silence_s < _SILENCE_S, silence_s, has_ended=findings["answered_at_end"])


def test_clients_can_rekey_afterwards(findings: Findings) -> None:
    assert findings["rekeyed_children"] == findings["rekeyed_ike"] == findings["rekeys_wanted"]


def test_helper_says_who_would_take_over(findings: Findings) -> None:
    assert findings["status"].count("kept open to 2 other gateways") == len(findings["clients"])


def test_no_ike_daemon_complains_of_knocks(findings: Findings) -> None:
    assert findings["complaints_of_charons"] == []


def test_nobody_else_notices(findings: Findings) -> None:
    assert findings["bystander_pings_lost"] == 0
    assert findings["repeated_sequence_numbers"] == []
