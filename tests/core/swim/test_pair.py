"""A pair detects a failure about as soon as three gateways, and errs no more often. All times are virtual."""

from statistics import median

import pytest

from gossipsa.core.swim.outputs import MemberFailed
from gossipsa.core.swim.settings import LAN, MILLISECOND_NS, PROFILES, SECOND_NS
from sim.mesh.network import Network
from tests.core.swim.test_mesh import settled


def until_declared_ns(network: Network, limit_ns: int = 5 * SECOND_NS) -> int:
    network.told.clear()
    return network.run(limit_ns, until=lambda: network.count(MemberFailed) > 0)


def detection_ns(network: Network) -> int:
    network.kill(network.running()[0])
    return until_declared_ns(network)


@pytest.mark.parametrize("profile", PROFILES)
def test_pair_detects_a_failure_about_as_soon_as_three(profile: str) -> None:
    pair, three = (
        median(detection_ns(settled(count, seed=n, watched=2, settings=PROFILES[profile])) for n in range(5))
        for count in (2, 3)
    )
    assert pair < 1.25 * three


def test_stalls_mislead_a_pair_no_more_often_than_three() -> None:
    def errs(count: int, duration_ms: int) -> bool:
        network = settled(count, seed=duration_ms, watched=2)
        network.pause(network.names[0])
        network.run(duration_ms * MILLISECOND_NS)
        network.resume(network.names[0])
        network.run(SECOND_NS // 2)
        return network.count(MemberFailed) > 0

    pair, three = (sum(errs(count, each) for each in range(340, 500, 5)) for count in (2, 3))
    assert 0 < pair <= three


def test_loss_misleads_a_pair_no_more_often_than_three() -> None:
    def errs(count: int, percent: int, run: int) -> bool:
        network = settled(count, seed=100 * run + percent, watched=2)
        network.loss = percent / 100
        return until_declared_ns(network) < 5 * SECOND_NS

    pair, three = (
        [each for each in range(40, 85) for run in range(6) if errs(count, each, run)] for count in (2, 3)
    )
    assert 0 < len(pair) <= len(three)
    assert all(percent > 50 for percent in pair)


def test_pair_waits_for_the_maximum_after_repeated_false_alarms() -> None:
    network = settled(2, seed=1, watched=1)
    for _ in range(6):
        network.partition(network.names[:1])
        network.run(330 * MILLISECOND_NS)
        network.heal()
        network.run(2 * SECOND_NS)
    assert network.count(MemberFailed) == 0
    assert detection_ns(network) > LAN.suspicion_max_ns


def test_peer_that_is_heard_but_does_not_answer_gets_the_maximum() -> None:
    network = settled(2, seed=1, watched=1)
    here, there = network.names
    network.blocked = lambda sender, _: sender == here
    network.run(LAN.suspicion_max_ns)
    assert network.live_view(here) == {there}
