"""Every client of an address group has traffic wherever the group is."""

import pytest

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.fixture
def found(run_scenario):
    return run_scenario("address_groups", timeout_s=500)


def assert_survives(fate, *, outage_s):
    assert not any(fate[each] for each in ("is_down", "handshakes", "clear", "reused")), fate
    assert fate["outage_s"] <= outage_s, fate


@pytest.mark.parametrize("step", ["power cut", "a boots", "failback", "second group moves"])
def test_all_clients_move_with_their_group(found, step):
    for fate in found["steps"][step].values():
        assert_survives(fate, outage_s=5)


def test_a_group_leaves_nothing_behind(found):
    for text in ("192.0.2.100", "2001:db8:", "10.0.7.", "10.0.8.", "fe80::1/"):
        assert text not in found["left_on_b"]
    assert "203.0.113.2/29" in found["left_on_b"]


def test_two_active_gateways_are_healthy(found):
    assert found["status"].startswith("Healthy")
    assert "Two active gateways" not in found["doctor"]


def test_renumbering_leaves_other_clients_alone(found):
    for fate in found["steps"]["address added"].values():
        assert_survives(fate, outage_s=2)
    for name in ("guests", "ipv6"):
        assert_survives(found["steps"]["first address removed"][name], outage_s=2)
    assert "192.0.2.102/24" in found["renumbered"]
    assert "192.0.2.100" not in found["renumbered"]


def test_an_incomplete_standby_is_reported_and_places_what_it_can(found):
    assert "cannot place all" in found["status_without_vlan"]
    assert (found["partial"]["holder"], list(found["partial"]["incomplete"])) == ("b", ["b"])
    assert_survives(found["steps"]["power cut without the VLAN"]["guests"], outage_s=5)
    assert_survives(found["steps"]["the VLAN returns"]["ipv6"], outage_s=5)
    assert not found["failures"]
