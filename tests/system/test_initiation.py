"""Only the holder of a service address initiates, and it does so only for tunnels that are down."""

import json

import pytest

pytestmark = pytest.mark.lab

_STEPS = ("power cut", "a boots", "failback")
_PROTECTED = ("start-all", "start-on-a", "trap", "trap-restart", "both-start", "xcbc", "cmac")
_OUTAGE_MAX_S = 5
"""On a busy machine."""


@pytest.fixture
def initiated(run_scenario):
    return run_scenario("tunnels_initiated", timeout_s=450)


@pytest.fixture
def redialled(run_scenario):
    return run_scenario("tunnels_redialled", timeout_s=300)["steps"]


def assert_up(fate, *, handshakes):
    assert (fate["is_down"], fate["ike_sas"], fate["reused"]) == (False, 1, 0), fate
    assert fate["handshakes"] in handshakes, fate


def assert_survives(steps, name):
    for fate in (steps[step][name] for step in _STEPS):
        assert_up(fate, handshakes=[0])
        assert (fate["protected"], fate["clear"]) == ("yes", 0), fate
        assert fate["outage_s"] <= _OUTAGE_MAX_S, fate


@pytest.mark.parametrize("name", _PROTECTED)
@pytest.mark.long
def test_an_initiated_tunnel_moves_without_a_handshake(initiated, name):
    assert_survives(initiated["steps"], name)


@pytest.mark.parametrize("name", [*_PROTECTED, "any-address"])
@pytest.mark.long
def test_an_initiated_tunnel_has_one_ike_sa_after_charon_restarts(initiated, name):
    assert_up(initiated["steps"]["charon restarts"][name], handshakes=[0, 1])


@pytest.mark.parametrize("name", ["ikev1", "virtual-ip"])
@pytest.mark.parametrize("step", ["power cut", "failback"])
@pytest.mark.long
def test_an_unprotected_tunnel_is_initiated_at_once(initiated, name, step):
    fate = initiated["steps"][step][name]
    assert_up(fate, handshakes=[1])
    assert fate["outage_s"] <= _OUTAGE_MAX_S


@pytest.mark.long
def test_the_former_holder_keeps_nothing_that_it_initiated(initiated):
    assert initiated["left_on_standby"] == []


@pytest.mark.long
def test_the_operator_is_told_which_initiated_tunnels_do_not_move(initiated):
    why = {
        each["connection"]: each["unprotected_because"]
        for each in json.loads(initiated["clients"])["clients"]
    }
    assert {name for name in why if why[name]} == {"ikev1", "virtual-ip"}
    assert "requested a virtual IP" in why["virtual-ip"]
    doctor = " ".join(initiated["doctor"].split())
    assert "2 of 10 clients unprotected" in doctor
    assert "any-address: start_action = start" in doctor
    assert initiated["move"] == 1


@pytest.mark.parametrize("name", ["down-before", "down-after", "down-unnoticed", "ikev1"])
def test_a_tunnel_that_is_down_is_redialled(redialled, name):
    assert_up(redialled["power cut"][name], handshakes=[1])


@pytest.mark.parametrize("name", ["dormant", "down-before"])
def test_an_unused_or_terminated_tunnel_is_not_redialled(redialled, name):
    assert redialled["terminated"][name]["ike_sas"] == 0


@pytest.mark.parametrize("name", ["branch", "vti-first", "vti-second", "xfrm", "bgp"])
@pytest.mark.long
def test_a_cloud_tunnel_moves_without_a_handshake(run_scenario, name):
    assert_survives(run_scenario("tunnels_cloud", timeout_s=300)["steps"], name)
