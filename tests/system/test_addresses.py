"""Clients of every kind go on at the address to which they connected when its gateway dies."""

import pytest

from tests.missed_times import expect_in_time
from tests.system.conftest import Findings, RunScenario

pytestmark = pytest.mark.lab

_SILENCE_S = 10.0
"""Two seconds on a machine that does nothing else. Whoever has to connect anew is silent for minutes."""
_KINDS = ("strongswan", "strongswan-without-mobike", "libreswan", "openiked", "windows", "apple", "android")
"""The last three are stand-ins."""


@pytest.fixture(scope="module")
def findings(run_scenario: RunScenario) -> Findings:
    return run_scenario("address_kinds", timeout_s=150)


@pytest.mark.parametrize("kind", _KINDS)
def test_it_goes_on_under_its_old_connection(findings: Findings, kind: str) -> None:
    assert kind in findings["carried"]
    silence_s = findings["silences_s"][kind]
    expect_in_time(silence_s < _SILENCE_S, silence_s, has_ended=kind in findings["carried"])


def test_nobody_connects_anew(findings: Findings) -> None:
    assert findings["clients"] == sorted(_KINDS)
    assert findings["new_connections"] == 0
    assert findings["repeated_sequence_numbers"] == []


def test_one_other_gateway_has_the_address(findings: Findings) -> None:
    (standby,) = findings["holders"]
    assert standby != "a"
    assert findings["reported"][standby]["client-moved"] == len(_KINDS)


class TestByCommand:
    """The example for a cloud moves the address: after a power cut, and then as an operator wants it."""

    @pytest.fixture(scope="class")
    def findings(self, run_scenario: RunScenario) -> Findings:
        return run_scenario("address_by_command", timeout_s=150)

    def test_the_api_is_asked_until_it_leads_the_address_to_the_taker(self, findings: Findings) -> None:
        assert findings["refusals_left"] == 0
        assert findings["assigned_to"] == [findings["taker"], findings["third"]]

    def test_clients_go_on_both_times(self, findings: Findings) -> None:
        assert findings["receiving"] == findings["receiving_again"] == sorted(findings["clients"])
        assert findings["new_connections"] == 0
        assert findings["repeated_sequence_numbers"] == []

    def test_another_gateway_says_who_holds_it_and_why(self, findings: Findings) -> None:
        listed = findings["listed"]
        assert (listed["holder"], listed["reason"], listed["pinned"]) == (findings["taker"], "taken", True)
        assert listed["takers"] == [findings["third"]]

    def test_a_pin_outlasts_a_restart_of_gossipsa(self, findings: Findings) -> None:
        assert findings["pinned_after_restart"] == [findings["listed"]["address"]]

    def test_a_rehearsal_says_what_the_move_does(self, findings: Findings) -> None:
        assert f"would move to {findings['third']} with 2 of its 2 clients" in findings["rehearsed"]
        assert findings["holders_after_rehearsal"] == [findings["taker"]]
        assert findings["moved"].endswith(f" to {findings['third']}.\n")
        assert findings["holders"] == [findings["third"]]
