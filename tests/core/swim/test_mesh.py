"""Whole meshes on a virtual clock: detection, loss, partitions, stalls, restarts."""

from dataclasses import replace
from random import Random
from statistics import median

import pytest

from gossipsa.core.swim.messages import MemberState
from gossipsa.core.swim.outputs import (
    MemberFailed,
    MemberHalfDead,
    MemberJoined,
    MemberLeft,
    MemberRestarted,
    MemberSuspected,
    MetadataChanged,
    Stalled,
)
from gossipsa.core.swim.settings import LAN, MILLISECOND_NS, SECOND_NS, SwimSettings
from sim.mesh.network import Latency, Network, boot_id, uniform_latency

SITES_80_MS = uniform_latency(40)


def settled(count: int, *, seed: int, **conditions: object) -> Network:
    network = Network(count, seed=seed, **conditions)  # type: ignore[arg-type]
    network.start_all()
    assert network.agreed()
    # Not in step with anybody's timers.
    network.run(network.random.randrange(SECOND_NS))
    network.told.clear()
    return network


def detection_ns(
    count: int, *, seed: int, watched: int, latency: Latency | None = None, settings: SwimSettings = LAN
) -> int:
    """From the death of a member until all others have failed it, and nobody else."""
    network = settled(count, seed=seed, watched=watched, latency=latency, settings=settings)
    victim = network.names[seed % count]
    network.kill(victim)
    took_ns = network.run(10 * SECOND_NS, until=network.agreed)
    failed = [told.event.name for told in network.told if isinstance(told.event, MemberFailed)]
    assert failed == [victim] * (count - 1)
    return took_ns


# Finding each other.


@pytest.mark.parametrize(("count", "loss"), [(2, 0), (3, 0), (8, 0.25), (16, 0.25), (32, 0)])
def test_members_started_together_find_each_other(count: int, loss: float) -> None:
    network = Network(count, seed=count, loss=loss)
    for name in network.names:
        network.start(name)
    assert network.run(5 * SECOND_NS, until=network.agreed) < SECOND_NS // 2


def test_one_common_seed_suffices() -> None:
    network = Network(16, seed=1)
    for name in network.names:
        network.start(name, seeds=network.names[:1])
    assert network.run(5 * SECOND_NS, until=network.agreed) < SECOND_NS // 2


def test_seed_that_starts_late_is_found() -> None:
    network = Network(3, seed=1)
    for name in network.names[1:]:
        network.start(name, seeds=network.names[:1])
    network.run(30 * SECOND_NS)
    network.start(network.names[0], seeds=[])
    assert network.run(5 * SECOND_NS, until=network.agreed) < 2 * SECOND_NS


def test_newcomer_is_told_of_the_failed_so_that_it_calls_them_too() -> None:
    network = settled(4, seed=1)
    network.kill(network.names[3])
    network.run(5 * SECOND_NS)
    network.kill(network.names[2])
    network.run(5 * SECOND_NS)
    network.start(network.names[2], seeds=network.names[:1])
    network.run(SECOND_NS)
    view = network.swim(network.names[2]).member(network.names[3])
    assert view is not None
    assert view.state is MemberState.FAILED
    assert network.now_ns - view.since_ns > 5 * SECOND_NS


# Detection.


@pytest.mark.parametrize("count", [8, 16, 32])
def test_death_of_a_watched_gateway_is_known_to_all_within_half_a_second(count: int) -> None:
    assert max(detection_ns(count, seed=seed, watched=6) for seed in range(2)) < SECOND_NS // 2


def test_three_sites_80_ms_apart_agree_on_a_death_within_700_ms() -> None:
    took_ns = [detection_ns(3, seed=seed, watched=2, latency=SITES_80_MS) for seed in range(20)]
    assert max(took_ns) <= 700 * MILLISECOND_NS


@pytest.mark.parametrize("count", [3, 8, 16])
def test_death_of_a_gateway_that_only_its_predecessors_watch_is_known_to_all_within_a_second(
    count: int,
) -> None:
    assert max(detection_ns(count, seed=seed, watched=0) for seed in range(15)) <= SECOND_NS


@pytest.mark.parametrize("count", [8, 16])
def test_round_robin_alone_takes_a_second(count: int) -> None:
    settings = replace(LAN, neighbours=0)
    took_ns = [detection_ns(count, seed=seed, watched=0, settings=settings) for seed in range(15)]
    assert median(took_ns) <= SECOND_NS < max(took_ns)


@pytest.mark.parametrize("seed", range(8))
def test_mesh_cut_in_two_knows_it_within_three_seconds_in_both_parts(seed: int) -> None:
    network = settled(16, seed=seed)
    network.partition(network.names[:8], network.names[8:])
    took_ns = network.run(10 * SECOND_NS, until=lambda: network.live_pairs == 2 * 8 * 7)
    assert took_ns < 3 * SECOND_NS


OUTLASTING_A_SECOND = replace(LAN, suspicion_min_ns=850 * MILLISECOND_NS)
"""What README recommends to those who would rather wait than take a gateway that stalls for dead."""


@pytest.mark.parametrize("watched", [0, 6])
def test_stall_of_a_second_is_outlasted_at_the_price_of_a_later_verdict(watched: int) -> None:
    for seed in range(12):
        network = settled(16, seed=seed, watched=watched, settings=OUTLASTING_A_SECOND)
        stalled = network.names[seed]
        network.pause(stalled)
        network.run(SECOND_NS)
        network.resume(stalled)
        network.run(2 * SECOND_NS)
        assert network.count(MemberFailed) == 0
    took_ns = [
        detection_ns(16, seed=seed, watched=watched, settings=OUTLASTING_A_SECOND) for seed in range(12)
    ]
    assert max(took_ns) <= (1_100 if watched else 1_600) * MILLISECOND_NS


def test_lone_survivor_decides_after_the_maximum() -> None:
    network = settled(3, seed=1, watched=2)
    network.kill(network.names[2])
    network.run(5 * SECOND_NS)
    network.kill(network.names[1])
    took_ns = network.run(10 * SECOND_NS, until=network.agreed)
    maximum_ns = network.settings.suspicion_max_ns
    assert maximum_ns < took_ns < maximum_ns + SECOND_NS // 2


def test_death_of_a_whole_site_is_detected_as_fast() -> None:
    network = settled(8, seed=1, watched=6)
    for name in network.names[:5]:
        network.kill(name)
    assert network.run(10 * SECOND_NS, until=network.agreed) < SECOND_NS


def test_no_verdict_before_the_maximum_without_a_second_witness() -> None:
    """One of three cannot hear another, and the third is silent about it: nothing is rushed."""
    network = settled(3, seed=1, watched=2)
    here, there, relay = network.names
    network.blocked = lambda sender, receiver: (
        {sender, receiver} == {here, there} or relay in (sender, receiver)
    )
    network.run(network.settings.suspicion_max_ns)
    assert network.count(MemberSuspected) > 0
    assert network.count(MemberFailed) == 0


# No false alarms.


@pytest.mark.parametrize(("seed", "watched", "duration_s"), [(1, 0, 120), (2, 0, 120), (3, 6, 10)])
def test_quarter_of_all_packets_lost_causes_no_false_failure(
    seed: int, watched: int, duration_s: int
) -> None:
    network = settled(16, seed=seed, loss=0.25, watched=watched)
    network.run(duration_s * SECOND_NS)
    assert network.count(MemberFailed) == 0
    refuted = sum(network.swim(name).incarnation for name in network.names)
    assert refuted <= 1
    assert network.agreed()


@pytest.mark.parametrize("oneway", [False, True])
def test_broken_path_between_two_harms_neither(oneway: bool) -> None:
    network = settled(5, seed=1, watched=4)
    here, there = network.names[:2]
    paths = {(here, there)} if oneway else {(here, there), (there, here)}
    network.blocked = lambda sender, receiver: (sender, receiver) in paths
    network.run(30 * SECOND_NS)
    assert {type(told.event) for told in network.told} <= {MemberHalfDead}


def test_deaf_member_is_failed_and_fails_nobody_else() -> None:
    """It sends, but hears nothing: it must not talk a mesh into failing each other."""
    network = settled(8, seed=1, watched=6)
    deaf = network.names[0]
    network.blocked = lambda sender, receiver: receiver == deaf
    network.run(20 * SECOND_NS)
    others = [told for told in network.told if told.observer != deaf]
    failed = [told.event.name for told in others if isinstance(told.event, MemberFailed)]
    assert failed == [deaf] * 7
    network.heal()
    assert network.run(5 * SECOND_NS, until=network.agreed) < 2 * SECOND_NS


@pytest.mark.parametrize("sluggish_ms", [30, 60])
def test_sluggish_hosts_are_not_suspected(sluggish_ms: float) -> None:
    network = settled(8, seed=1, watched=6, sluggish_ms=sluggish_ms)
    network.run(30 * SECOND_NS)
    assert network.told == []


def test_hosts_that_are_always_late_still_find_the_dead() -> None:
    network = settled(8, seed=1, watched=6, sluggish_ms=200)
    network.kill(network.names[0])
    assert network.run(30 * SECOND_NS, until=network.agreed) < 15 * SECOND_NS
    assert network.count(Stalled) > 0


def test_path_that_suddenly_takes_a_hundred_times_longer_fails_nobody() -> None:
    network = settled(8, seed=1, watched=6, latency=uniform_latency(1))
    far = network.names[0]
    network.latency = lambda sender, receiver: 100 if far in (sender, receiver) else 1
    network.run(20 * SECOND_NS)
    assert network.count(MemberFailed) == 0
    network.told.clear()
    network.run(20 * SECOND_NS)
    assert network.told == []


# Stalls.


def test_short_pause_is_forgiven() -> None:
    network = settled(16, seed=1, watched=6)
    paused = network.names[0]
    network.pause(paused)
    network.run(200 * MILLISECOND_NS)
    network.resume(paused)
    network.run(5 * SECOND_NS)
    assert network.count(MemberFailed) == 0


@pytest.mark.parametrize(("count", "pause_ms"), [(3, 300), (3, 3_000), (16, 700), (16, 12_000)])
def test_member_that_was_paused_blames_nobody_and_is_back_at_once(count: int, pause_ms: int) -> None:
    network = settled(count, seed=pause_ms, watched=2)
    paused = network.names[0]
    network.pause(paused)
    network.run(pause_ms * MILLISECOND_NS)
    network.resume(paused)
    assert network.run(5 * SECOND_NS, until=network.agreed) < SECOND_NS // 4
    network.run(5 * SECOND_NS)
    blamed = [told for told in network.told if isinstance(told.event, MemberSuspected | MemberFailed)]
    assert {told.event.name for told in blamed if hasattr(told.event, "name")} <= {paused}


# Partitions.


@pytest.mark.parametrize(
    ("count", "seed", "loss"), [(2, 1, 0), (3, 1, 0), (4, 1, 0), (16, 1, 0), (16, 2, 0), (16, 3, 0.25)]
)
def test_halves_find_each_other_again_and_nobody_is_failed_by_it(count: int, seed: int, loss: float) -> None:
    network = settled(count, seed=seed, loss=loss)
    here, there = network.names[: count // 2], network.names[count // 2 :]
    network.partition(here, there)
    network.run(20 * SECOND_NS)
    for side in (here, there):
        for name in side:
            assert network.live_view(name) == set(side) - {name}
    network.told.clear()
    network.heal()
    assert network.run(10 * SECOND_NS, until=network.agreed) <= 2 * SECOND_NS
    network.run(5 * SECOND_NS)
    assert network.count(MemberFailed) == 0
    assert network.count(MemberJoined) == 2 * len(here) * len(there)
    if not loss:
        assert network.count(MemberSuspected) == 0


def test_partition_heals_after_many_minutes_as_fast_as_after_seconds() -> None:
    network = settled(4, seed=1)
    network.partition(network.names[:2], network.names[2:])
    network.run(600 * SECOND_NS)
    network.heal()
    assert network.run(10 * SECOND_NS, until=network.agreed) <= 2 * SECOND_NS


def test_isolated_member_comes_back() -> None:
    network = settled(8, seed=1, watched=6)
    network.partition(network.names[:1], network.names[1:])
    network.run(10 * SECOND_NS)
    network.heal()
    assert network.run(10 * SECOND_NS, until=network.agreed) <= 2 * SECOND_NS


def test_both_sides_restarted_during_the_partition_find_each_other() -> None:
    network = settled(4, seed=1)
    here, there = network.names[:2], network.names[2:]
    network.partition(here, there)
    network.run(5 * SECOND_NS)
    for side in (here, there):
        for name in side:
            network.kill(name)
            network.run(2 * SECOND_NS)
            network.start(name, seeds=side)
            network.run(2 * SECOND_NS)
    network.heal()
    assert network.run(10 * SECOND_NS, until=network.agreed) <= 2 * SECOND_NS


# Restarts, and goodbyes.


@pytest.mark.parametrize(
    ("count", "down_ms", "loss"), [(3, 10, 0), (16, 200, 0.25), (16, 5_000, 0), (32, 50, 0)]
)
def test_restart_is_known_to_all_within_half_a_second(count: int, down_ms: int, loss: float) -> None:
    network = settled(count, seed=1, loss=loss)
    name = network.names[1]
    network.kill(name)
    network.run(down_ms * MILLISECOND_NS)
    network.start(name)
    assert network.run(5 * SECOND_NS, until=network.agreed) <= SECOND_NS // 2
    restarted = [told.event for told in network.told if isinstance(told.event, MemberRestarted)]
    restart = MemberRestarted(name=name, old_boot=boot_id(name, 1), new_boot=boot_id(name, 2))
    assert restarted == [restart] * (count - 1)


def test_the_tenth_restart_is_like_the_first() -> None:
    network = settled(3, seed=1)
    name = network.names[0]
    for _ in range(10):
        network.kill(name)
        network.run(network.random.randrange(2 * SECOND_NS))
        network.start(name)
        assert network.run(5 * SECOND_NS, until=network.agreed) <= SECOND_NS // 2


@pytest.mark.parametrize("down_ms", [300, 600, 900, 1500])
def test_pings_to_a_dead_process_close_no_path_to_its_successor(down_ms: int) -> None:
    network = settled(2, seed=1, watched=1)
    name = network.names[0]
    for _ in range(6):
        network.kill(name)
        network.run(down_ms * MILLISECOND_NS)
        network.start(name)
        network.run(3 * SECOND_NS)
    assert network.count(MemberHalfDead) == 0


@pytest.mark.parametrize("down_ms", [600, 900, 1500])
def test_brief_partition_closes_no_path_after_its_end(down_ms: int) -> None:
    network = settled(2, seed=1, watched=1)
    for _ in range(6):
        network.partition(network.names[:1], network.names[1:])
        network.run(down_ms * MILLISECOND_NS)
        network.heal()
        network.run(3 * SECOND_NS)
    assert network.count(MemberHalfDead) == 0


def test_goodbye_is_no_failure_and_is_remembered() -> None:
    network = settled(16, seed=1, watched=2)
    name = network.names[0]
    network.leave(name)
    network.run(200 * MILLISECOND_NS)
    network.kill(name)
    network.run(20 * SECOND_NS)
    assert [type(told.event) for told in network.told] == [MemberLeft] * 15
    for other in network.running():
        view = network.swim(other).member(name)
        assert view is not None
        assert view.state is MemberState.LEFT
    network.start(name)
    assert network.run(5 * SECOND_NS, until=network.agreed) <= SECOND_NS // 2


def test_metadata_reaches_everybody_once() -> None:
    network = settled(16, seed=1)
    name = network.names[0]
    network.swim(name).set_metadata(b"load 7", now_ns=network.now_ns)
    network.run(SECOND_NS)
    changes = [told for told in network.told if isinstance(told.event, MetadataChanged)]
    assert len(changes) == len({told.observer for told in changes}) == 15


# Cost.


def idle_packets_per_second(count: int, watched: int) -> float:
    network = settled(count, seed=1, watched=watched)
    # Until everybody knows where everybody is.
    network.run(9 * SECOND_NS)
    before = sum(host.sent.packets for host in network.hosts.values())
    # As long as from one trial of the streams to the next.
    network.run(5 * SECOND_NS)
    return (sum(host.sent.packets for host in network.hosts.values()) - before) / count / 5


def test_cost_for_each_member_does_not_grow_with_the_mesh() -> None:
    # In a small mesh the round robin meets those who are watched anyway more often.
    assert idle_packets_per_second(32, 0) <= 1.15 * idle_packets_per_second(8, 0) <= 13
    assert idle_packets_per_second(32, 6) <= 1.1 * idle_packets_per_second(14, 6) <= 130


def test_nothing_is_left_to_say_after_the_news_has_spread() -> None:
    network = settled(16, seed=1)
    network.kill(network.names[0])
    network.run(5 * SECOND_NS)
    # Full states aside, nothing but pings, answers and what the dead member should hear.
    network.updates_seen.clear()
    network.run(5 * SECOND_NS)
    assert set(network.updates_seen) <= {network.names[0]}


# Determinism.


def storm(seed: int) -> list[object]:
    network = Network(6, seed=seed, loss=0.1, watched=3)
    network.start_all(settle_ns=SECOND_NS)
    random = Random(seed)
    for _ in range(5):
        name = random.choice(network.names)
        if network.hosts[name].swim is None:
            network.start(name)
        else:
            network.kill(name)
        network.run(random.randrange(2 * SECOND_NS))
    traffic = [(host.sent.packets, host.sent.payload_bytes) for host in network.hosts.values()]
    return [network.told, traffic, [network.swim(name).members for name in network.running()]]


def test_same_seed_same_history() -> None:
    assert storm(7) == storm(7)
    assert storm(7) != storm(8)
