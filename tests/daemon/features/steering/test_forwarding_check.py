from ipaddress import IPv4Address

import pytest

from gossipsa.backends.steering.rules import Steering
from gossipsa.daemon.features.steering.forwarding_check import ForwardingCheck, track_result

STEERING = Steering(IPv4Address("203.0.113.1"), (IPv4Address("192.0.2.101"), IPv4Address("192.0.2.102")))
ALL, NONE = set(STEERING.probes), set()


def judged(*rounds, every_s=0.5, is_alone=False):
    check = ForwardingCheck(STEERING)
    for number, (arrived, passed) in enumerate(rounds):
        times = {"since_s": number * every_s, "now_s": (number + 1) * every_s}
        check.judge(arrived, passed, **times, interface="eth0", is_alone=is_alone)
    return check


@pytest.mark.parametrize(("lost", "cause"), [(2, "packets for 192.0.2.102 arrive on eth0"), (255, "copies")])
def test_a_lost_probe_names_the_cause_and_a_short_silence_keeps_it(lost, cause):
    assert judged((ALL, ALL - {lost}), (NONE, NONE)).problem.startswith(cause)
    assert not judged((ALL, ALL - {lost}), (ALL, ALL)).problem


def test_a_busy_daemon_finds_no_fault_in_probes_that_the_kernel_has_forgotten():
    assert not judged((ALL, ALL), (ALL, NONE), (ALL, NONE), every_s=1.5).problem


def test_a_slow_start_does_not_drain_the_gateway():
    starting, failing = (track_result("", it.problem, up_delay_s=5) for it in (judged(), judged((ALL, NONE))))
    assert starting.problem
    assert starting.down_delay_ns > 20 * failing.down_delay_ns


@pytest.mark.parametrize("is_alone", [False, True])
def test_silence_is_no_fault_but_is_reported_while_others_should_send(is_alone):
    check = judged((ALL, NONE), *[(NONE, NONE)] * 30, is_alone=is_alone)
    assert (check.problem, check.has_probes) == ("", is_alone)
