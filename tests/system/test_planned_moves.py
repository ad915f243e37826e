"""Moves by plan that no operator asks for: away from a gateway without its IKE daemon, and home again."""

import pytest

from tests.missed_times import expect_in_time
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_PING_INTERVAL_S = 0.05
_PINGS_LOST_MAX = 3
"""From a client, and to it, beside those of the time that its own IKE daemon takes to move its SAs."""


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("planned_moves", timeout_s=240)


@pytest.fixture(params=["away", "failback"])
def step(request: pytest.FixtureRequest, findings: Findings) -> Findings:
    return findings[request.param]


def test_every_client_confirms_its_redirect(findings: Findings, step: Findings) -> None:
    assert len(step["moves"]) == len(findings["clients"]) == 10
    assert {move["client"]: move["taker"] for move in step["moves"]} == step["serving"]


def test_few_pings_are_lost_by_a_move(findings: Findings, step: Findings) -> None:
    allowed = {
        move["client"]: _PINGS_LOST_MAX + (move["answer_s"] - move["redirect_s"]) / _PING_INTERVAL_S
        for move in step["moves"]
    }
    if step is findings["away"]:
        # The kernel decapsulates ESP in UDP only while charon has its socket open.
        for name in step["encapsulated"]:
            allowed[name] += max(move["redirect_s"] for move in step["moves"]) / _PING_INTERVAL_S
    slow = {name: both for name, both in step["pings_lost"].items() if max(both) > allowed[name]}
    expect_in_time(not slow, slow, has_ended=findings["answered_at_end"])


def test_both_sides_can_rekey_afterwards(findings: Findings, step: Findings) -> None:
    for rekeyed in ("rekeyed_by_owner", "rekeyed_children", "rekeyed_ike"):
        assert step[rekeyed] == sorted(findings["clients"]), rekeyed


def test_a_redirect_does_not_change_the_encapsulation(step: Findings) -> None:
    assert step["encapsulated"] == ["c001"]


def test_no_client_reconnects_and_bystanders_lose_nothing(findings: Findings) -> None:
    assert findings["new_connections"] == findings["bystander_pings_lost"] == 0


def test_no_sequence_number_is_used_twice(findings: Findings) -> None:
    assert findings["repeated_sequence_numbers"] == []


def test_clients_stay_for_as_long_as_charon_may_be_away(findings: Findings) -> None:
    assert min(move["redirect_s"] for move in findings["away"]["moves"]) >= findings["absence_s"]
    assert "a" not in findings["away"]["serving"].values()


def test_nothing_of_the_clients_is_left_by_the_dead_charon(findings: Findings) -> None:
    assert findings["held_after"] == {"sas": 0, "policies": [], "routes": [], "ike_sas": []}


def test_every_client_returns_to_the_gateway_that_it_had_connected_to(findings: Findings) -> None:
    assert findings["failback"]["serving"] == dict.fromkeys(findings["clients"], "a")
