"""NAT before IPsec and a forwarded IKE port survive moves, although only one end of each flow sends."""

import pytest

pytestmark = pytest.mark.lab


@pytest.fixture
def found(run_scenario):
    return run_scenario("translated_flows", timeout_s=300)


def test_both_flows_survive_every_move(found):
    steps = ("before", "move", "failback", "power cut", "boot")
    assert found["delivered"] == {step: ["partner", "laptop"] for step in steps}
    assert found["losses"] == []


def test_only_the_owner_reaches_the_site_with_its_own_translated_packets(found):
    assert found["own_packets"] == {
        "a to b": ["b"],
        "b to a": ["a"],
        "boot of a": ["b"],
        "second boot of a": ["b"],
    }


def test_the_standby_has_its_rules_against_nat_before_any_move(found):
    assert [each for each in found["tables_of_standby"] if "guard" in each] == ["table ip gossipsa-guard"]


def test_doctor_names_only_the_rule_whose_flows_would_be_lost(found):
    (cause,) = found["firewall_findings"]
    assert cause.endswith("until this side sends: `-A POSTROUTING -o vti3 -j MASQUERADE`")


def test_no_session_is_lost_and_no_packet_is_unencrypted(found):
    fates = [fate for step in found["steps"].values() for fate in step.values()]
    assert {(each["handshakes"], each["clear"], each["reused"]) for each in fates} == {(0, 0, 0)}
