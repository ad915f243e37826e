"""Clients that were taken over find their new gateway when they change their network."""

import pytest

from tests.lab.conftest import Findings, RunScenario
from tests.missed_times import expect_in_time

pytestmark = pytest.mark.lab

_A_FEW = 40
"""Pings, of 20 a second. Six to nine are lost until the gateway knows the new address, and twice as many on a
busy machine; a client that asks the dead gateway alone gives up after 27 s."""


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("roaming_after_takeover", timeout_s=150)


def test_clients_go_on_with_the_taker_from_their_new_address(findings: Findings) -> None:
    assert findings["has_moved"]
    assert findings["receiving"] == sorted(findings["clients"])
    assert findings["serving_at_end"] == findings["serving"]
    assert findings["new_connections"] == 0


def test_clients_find_the_nats_at_the_taker_that_they_found_before(findings: Findings) -> None:
    assert findings["encapsulated"] == [1, 1]


def test_a_few_pings_are_lost_at_most(findings: Findings) -> None:
    lost = findings["pings_lost_by_roaming"]
    assert set(lost) == set(findings["clients"])
    has_ended = findings["receiving"] == sorted(findings["clients"])
    expect_in_time(max(map(max, lost.values())) <= _A_FEW, lost, has_ended=has_ended)
    assert max(map(max, findings["pings_lost_afterwards"].values())) == 0


def test_they_can_rekey_afterwards(findings: Findings) -> None:
    assert set(findings["rekeyed_children"]) == set(findings["rekeyed_ike"]) == set(findings["clients"])


def test_no_sequence_number_is_used_twice(findings: Findings) -> None:
    assert findings["repeated_sequence_numbers"] == []
