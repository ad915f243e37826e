"""Gateways that all accept clients lease no address twice, and resolve the duplicates that they find."""

import pytest

from tests.system.test_shared_pools import assert_sound

pytestmark = [pytest.mark.lab, pytest.mark.long]


def test_logins_wait_for_a_stopped_gossipsa_but_not_for_a_removed_gateway(run_scenario):
    findings = run_scenario("silent_gateway", timeout_s=300)
    assert 4 <= findings["own_share"] < 11
    assert findings["stopped"] == 0
    assert findings["status"]["pools"][0]["waiting_for"] == ["b"]
    assert any("new clients wait" in each["cause"] for each in findings["status"]["health"]["reasons"])
    assert findings["afterwards"] == findings["failures"] == []
    assert findings["addresses"] == [f"10.99.1.{number}" for number in range(10, 22)]


def test_duplicates_end_although_no_gateway_has_both_records(run_scenario):
    findings = run_scenario("duplicates_without_copies", timeout_s=200)
    assert (findings["twice"], findings["left"], findings["failures"]) == (4, 4, [])
    assert findings["clashes"] >= 4
    assert findings["took_s"] < 15


def test_a_takeover_does_not_hang_on_duplicates(run_scenario):
    findings = run_scenario("duplicates_in_takeover", timeout_s=300)
    assert findings == {**findings, "twice": 4, "has_moved": True, "kept": True, "twice_after": 0}


def test_large_pools_start_with_few_reservations(run_scenario):
    findings = run_scenario("large_pools", timeout_s=300)
    assert len(set(findings["addresses"])) == len(findings["addresses"]) == 10
    # A gateway that starts before it has heard of all others can begin in the second round of blocks.
    assert max(findings["leases"]) <= 2 * 3 * 768
    assert findings["waited_s"] < 15
    assert findings["failures"] == []


def test_one_pool_for_each_service_address(run_scenario):
    findings = run_scenario("pool_per_address", timeout_s=400)
    assert_sound(findings)
    assert findings == {**findings, "lost": [], "twice": 0, "strays": []}
    assert not [each for each in findings["reasons"] if "pool" in each]
