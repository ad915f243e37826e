"""All gateways are active on one public address, and clients see one gateway."""

import pytest

from gossipsa.backends.steering.rules import COPIES_A_SECOND_MAX
from tests.lab.one_address import CLIENTS, PUBLIC

pytestmark = [pytest.mark.lab, pytest.mark.long]

MOVES = ("power cut", "new client", "boot", "failback", "drain", "undrain", "failback after the drain")
HOME = ["a", "b", "c"]


def run(run_scenario, name):
    found = run_scenario(name, timeout_s=700)
    assert found["pools"] == HOME * 3
    assert (found["logins"], found["connected"]) == ([1] * CLIENTS, CLIENTS)
    assert found["repeated_numbers"] == found["clear_text"] == []
    assert found["gateway_sources"] == [PUBLIC] or name.endswith("control")
    for title, step in found["steps"].items():
        assert not step["twice"], title
        step["outage_s"] = max(step["outages_s"])
        step["drained"] = sorted(each[0] for each in step["events"] if each.endswith(":track-failed"))
    return found


def test_clients_rekey_roam_fragment_and_sleep_unharmed(run_scenario):
    found = run(run_scenario, "one_address")
    steps = found["steps"]
    assert steps["steady"]["result"][0] == dict.fromkeys(HOME, 3)
    for title, step in steps.items():
        assert not step["drained"], title
        assert not any("astray" in each for each in step["events"]), title
        assert title in MOVES or step["outage_s"] <= {"roaming": 0.3, "NAT rebinding": 0.1}.get(title, 0), (
            title
        )
        assert "rekey" not in title or step["result"] == CLIENTS, title
    assert steps["fragments"]["result"] == [5] * 6
    assert steps["path MTU"]["result"] == CLIENTS
    assert "gossipsa-steering" in steps["boot"]["result"]
    assert found["reached_after_idle_cut"] == [5] * CLIENTS
    assert all(PUBLIC in each for each in found["shown"].values())


def test_moves_cost_no_more_than_with_separate_addresses(run_scenario):
    steps, control = (run(run_scenario, each)["steps"] for each in ("one_address", "one_address_control"))
    assert steps["new client"]["result"] == 5
    assert "gossipsa-steering" not in control["boot"]["result"]
    for title in MOVES:
        assert steps[title]["outage_s"] <= control[title]["outage_s"] + 0.2, title


def test_a_stopped_gossipsa_and_a_flood_cost_clients_nothing(run_scenario):
    steps = run(run_scenario, "one_address_stopped")["steps"]
    for title, step in steps.items():
        assert step["outage_s"] <= 0.3 * title.startswith("roaming"), title
        assert (step["holders"], step["drained"]) == (HOME, []), title
        assert "rekey" not in title or step["result"] == CLIENTS, title
    # The limit admits a burst of one second.
    assert max(steps["flood"]["result"]) < 1.5 * COPIES_A_SECOND_MAX
    assert min(steps["flood with all stopped"]["result"]) > 2 * COPIES_A_SECOND_MAX
    assert steps["limits with c stopped"]["result"] == {"a": 2, "b": 2}
    assert steps["limits at the end"]["result"] == dict.fromkeys(HOME, 3)


@pytest.mark.parametrize(
    ("title", "gateway", "cause"),
    [
        ("filtered forwarding", "b", "are not forwarded"),
        ("forwarding off", "c", "are not forwarded"),
        ("filtered copies", "a", "copies of packets do not leave"),
    ],
)
def test_only_the_faulty_gateway_gives_up_its_address(run_scenario, title, gateway, cause):
    steps = run(run_scenario, "one_address_faults")["steps"]
    step = steps[title]
    assert (step["drained"], step["outage_s"] < 5) == ([gateway], True)
    assert [it == home for it, home in zip(step["holders"], HOME, strict=True)] == [
        it != gateway for it in HOME
    ]
    assert any(cause in each for each in step["result"])
    assert steps[f"{title}: failback"]["holders"] == HOME


def test_a_fault_that_all_share_moves_nothing(run_scenario):
    steps = run(run_scenario, "one_address_faults")["steps"]
    assert steps["all filter"]["drained"] == HOME
    assert steps["all filter"]["holders"] == steps["all filter: repaired"]["holders"] == HOME


@pytest.mark.parametrize("title", ["deleted rules", "emptied chain", "emptied set"])
def test_rules_are_restored(run_scenario, title):
    step = run(run_scenario, "one_address_faults")["steps"][title]
    assert (step["holders"], step["drained"], step["outage_s"] < 1.5) == (HOME, [], True)
    assert any("deleted or changed the rules" in each for each in step["result"])


@pytest.mark.parametrize(
    ("title", "cause"), [("typo", "the public address 198.51.100.10 "), ("missing", "no public address")]
)
def test_a_gateway_with_another_setting_drains_and_cuts_nobody_off(run_scenario, title, cause):
    steps = run(run_scenario, "one_address_settings")["steps"]
    assert (steps[title]["drained"], "b" in steps[title]["holders"]) == (["b"], False)
    assert any(f"this gateway has {cause}" in each for each in steps[title]["result"])
    assert steps[f"{title}: rekey"]["result"] == CLIENTS
    assert steps[f"{title}: failback"]["holders"] == HOME
    assert max(each["outage_s"] for each in steps.values()) < 1


def test_the_feature_is_off_after_the_last_restart_and_on_with_the_majority(run_scenario):
    found = run(run_scenario, "one_address_settings")
    assert found["steps"]["off on two"]["result"] == HOME
    assert found["steps"]["off on two"]["holders"] == ["c"] * 3
    assert found["off"][0] == found["on at one"][0] == []
    assert "steering" not in str(found["off"][1])
    assert found["on"][0] == HOME
    assert ["public address" in str(found[each][1]) for each in ("on at one", "on")] == [True, False]


def test_ten_partitions_lose_no_session_and_drain_no_gateway(run_scenario):
    steps = run(run_scenario, "one_address_partitions")["steps"]
    for title, step in steps.items():
        assert not step["drained"], title
        assert not title.startswith("failback") or (step["holders"], step["outage_s"] < 1) == (HOME, True), (
            title
        )


def test_responses_that_reach_the_other_side_of_a_partition_lose_no_session(run_scenario):
    steps = run(run_scenario, "one_address_split_router")["steps"]
    assert all(step["outage_s"] < 1 for title, step in steps.items() if title.startswith("failback"))
