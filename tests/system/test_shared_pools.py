"""Gateways with the same ordinary pool lease all of it, and no address twice."""

import pytest

pytestmark = pytest.mark.lab


def assert_sound(findings, *, full=""):
    assert findings["failures"] == []
    earlier = {}
    for name, step in findings["steps"].items():
        leases = step["leases"]
        assert len(set(leases.values())) == len(leases), name
        assert earlier.items() <= leases.items(), name
        assert not step.get("silent"), name
        assert (None in step["new"]) == (name == full), name
        earlier = leases


@pytest.mark.long
def test_a_pair_leases_the_whole_pool_through_moves_and_faults(run_scenario):
    findings = run_scenario("shared_pool", timeout_s=300)
    assert_sound(findings, full="full")
    sound = {"problem": "", "gate_problem": "", "shortage": "", "has_alternative": False, "waiting_for": []}
    assert findings["pools"] == [{"name": "leases", "size": 20, "leases": 20, **sound}]
    assert max(findings["handshakes"].values()) < 20


@pytest.mark.long
def test_the_younger_client_of_a_clash_reconnects_and_an_early_one_waits(run_scenario):
    findings = run_scenario("partitioned_pool", timeout_s=300)
    assert findings["older_after"] == findings["older"]
    assert findings["again"] is not None
    assert findings["was_delayed"]
    for step in ("healed", "rebooted"):
        addresses = [*findings["steps"][step]["leases"].values(), *findings["older"].values()]
        assert len(set(addresses)) == len(addresses)


@pytest.mark.long
def test_ha_pools_raise_an_alarm_if_shadowed_and_can_be_converted(run_scenario):
    findings = run_scenario("converted_pool", timeout_s=300)
    assert_sound(findings)
    assert all("can lease an address twice" in " ".join(each.split()) for each in findings["problems"])
    assert "twice" not in findings["status"]


@pytest.mark.long
def test_a_drain_releases_no_dhcp_lease(run_scenario):
    findings = run_scenario("dhcp_pool", timeout_s=150)
    assert findings == {**findings, "at_disconnection": 1, "at_drain": 0, "serving": {"c000": "b"}}


@pytest.mark.long
def test_reservations_keep_no_client_out_without_need(run_scenario):
    findings = run_scenario("pool_edges", timeout_s=200)
    assert findings["fixed_leases"] == 0
    assert not findings["closed_without_pools"]
    assert not findings["closed_while_serving"]
    assert findings["closed_while_down"]


@pytest.mark.long
def test_a_renamed_pool_leases_no_address_that_is_in_use(run_scenario):
    assert_sound(run_scenario("renamed_pool", timeout_s=200))


WHOLE_POOL = [f"10.99.1.{number}" for number in range(10, 18)]


@pytest.mark.long
def test_an_upgrade_and_a_rollback_cost_no_address(run_scenario):
    findings = run_scenario("mixed_pool", timeout_s=300)
    assert (findings["filled"], findings["failures"]) == ([WHOLE_POOL] * 2, [])


@pytest.mark.long
def test_a_bad_disk_costs_no_address_and_lost_ones_are_reported(run_scenario):
    findings = run_scenario("pool_on_bad_disk", timeout_s=500)
    assert (findings["filled"], findings["failures"]) == ([WHOLE_POOL] * 3, [])
    assert "has room" not in findings["when_full"]
    assert "has room" in findings["without_ledger"]


@pytest.mark.long
def test_an_alarm_lasts_as_long_as_clients_are_refused_and_reuse_is_no_clash(run_scenario):
    findings = run_scenario("pool_reports", timeout_s=400)
    said = findings["said"]
    assert (findings["filled"], findings["clashes"]) == (WHOLE_POOL, [])
    assert said["moved"] == said["restarted"] == said["extended"] == []
    assert ["has room" in each for each in said["addresses lost"]] == [True]
    assert ["no address left" in each for each in said["full"]] == [True]
    assert findings["was_armed"]
    assert len(findings["log"]) == len(findings["early"]) > 0
    for name, address in findings["early"].items():
        assert any(each.startswith(f"virtual IP {address}, identity {name}") for each in findings["log"])
