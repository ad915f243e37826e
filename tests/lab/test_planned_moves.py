"""Moves by plan that no operator asks for: away from a gateway without its IKE daemon, and home again."""

import pytest

from tests.lab.conftest import Findings, RunScenario
from tests.missed_times import expect_in_time

pytestmark = pytest.mark.lab

_PING_INTERVAL_S = 0.05
_PINGS_LOST_MAX = 3
"""From a client, and to it, beside those of the time that its own IKE daemon takes to move its SAs."""


@pytest.fixture(scope="module", params=["charon_missing", "home_again"])
def findings(request: pytest.FixtureRequest, run_scenario: RunScenario) -> Findings:
    return run_scenario(request.param, timeout_s=150)


@pytest.fixture(scope="module")
def charon_missing(run_scenario: RunScenario) -> Findings:
    return run_scenario("charon_missing", timeout_s=150)


@pytest.fixture(scope="module")
def home_again(run_scenario: RunScenario) -> Findings:
    return run_scenario("home_again", timeout_s=150)


def test_every_client_moves_by_its_own_answer(findings: Findings) -> None:
    assert findings["all_moved"]
    assert len(findings["moves"]) == len(findings["clients"]) == 10
    assert [move["client"] for move in findings["moves"] if move["taker"] is None] == []


def test_few_pings_are_lost_by_a_move(findings: Findings) -> None:
    allowed = {
        move["client"]: _PINGS_LOST_MAX + (move["answer_s"] - move["redirect_s"]) / _PING_INTERVAL_S
        for move in findings["moves"]
    }
    lost = findings["pings_lost"]
    slow = {name: both for name, both in lost.items() if max(both) > allowed[name]}
    expect_in_time(not slow, slow, has_ended=findings["answered_at_end"])
    assert findings["bystander_pings_lost"] == 0


def test_clients_can_rekey_afterwards(findings: Findings) -> None:
    assert findings["rekeyed_children"] == findings["rekeyed_ike"] == findings["clients"]


def test_no_client_connects_anew(findings: Findings) -> None:
    assert findings["new_connections"] == 0


def test_no_sequence_number_is_used_twice(findings: Findings) -> None:
    assert findings["repeated_sequence_numbers"] == []


def test_clients_stay_for_as_long_as_charon_may_be_away(charon_missing: Findings) -> None:
    assert min(move["redirect_s"] for move in charon_missing["moves"]) >= charon_missing["absence_s"]
    assert "a" not in charon_missing["serving"].values()
    assert charon_missing["serving_at_end"] == charon_missing["serving"]


def test_new_gateways_rekey_clients_of_a_dead_charon(charon_missing: Findings) -> None:
    assert charon_missing["rekeyed"] == charon_missing["clients"]


def test_nothing_of_the_clients_is_left_by_the_dead_charon(charon_missing: Findings) -> None:
    assert charon_missing["held_after"] == {"sas": 0, "policies": [], "routes": [], "ike_sas": []}


def test_every_client_returns_to_the_gateway_that_it_had_connected_to(home_again: Findings) -> None:
    assert "a" not in home_again["serving_meanwhile"].values()
    assert home_again["all_returned"]
    assert home_again["serving_at_end"] == dict.fromkeys(home_again["clients"], "a")
    assert {move["taker"] for move in home_again["moves"]} == {"a"}
    assert home_again["rekeyed_by_home"] == home_again["clients"]
