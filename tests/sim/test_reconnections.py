"""A client reconnects with another virtual IP, at an IKE daemon that lacks its old session."""

from collections import Counter
from dataclasses import replace

import pytest

from sim.judge.play import play
from sim.world.habits import draw_habits


def sessions_after(monkeypatch, faults, identity):
    schedule = f"g4 c1; 0 service sites; 0 quirk c1 android; 0 quirk c1 nat; {faults}"
    return sessions_in(monkeypatch, schedule, identity)


def sessions_in(monkeypatch, schedule, identity):
    """Return the most sessions that a gateway owns or has copies of, after c1 is back under `identity`."""
    drawn = Counter()

    def with_next_address(random, number, **shares):
        drawn[number] += 1
        if drawn[number] == 1:
            return draw_habits(random, number, **shares)
        return replace(draw_habits(random, number + 100, **shares), identity=identity)

    monkeypatch.setattr("sim.world.cluster.draw_habits", with_next_address)
    outcome = play(schedule)
    assert not outcome.problem
    return sessions_of(outcome.cluster)


def sessions_of(cluster):
    statuses = [host.process.core.status(now_ns=cluster.clock.now_ns) for host in cluster.hosts.values()]
    return max(len(each.clients) for each in statuses)


def reconnection(at_ms, back_ms=1000):
    site_lost = f"1000 crash g1 +{at_ms + back_ms}; 1000 crash g2 +{at_ms + back_ms}"
    return f"200 sleep c1 +{at_ms}; {site_lost}; {at_ms} reconnect c1 g4"


@pytest.mark.parametrize("at_ms", [5000, 20000], ids=["installed", "held"])
@pytest.mark.parametrize("back_ms", [1000, 15000])
def test_the_old_session_is_not_revived_when_its_owner_returns(monkeypatch, at_ms, back_ms):
    assert sessions_after(monkeypatch, reconnection(at_ms, back_ms), identity="c1") == 1


def test_another_user_who_gets_the_nat_port_ends_no_session(monkeypatch):
    assert sessions_after(monkeypatch, reconnection(20000), identity="neighbour") == 2


def test_a_session_that_could_not_be_asked_is_not_ended(monkeypatch):
    monkeypatch.setattr("gossipsa.core.failover.takeover.serving_facts.may_contact", lambda *_, **__: False)
    assert sessions_after(monkeypatch, reconnection(5000, back_ms=15000), identity="c1") == 2


@pytest.mark.parametrize("lull", ["", "1000 idle c1 +2000; "], ids=["sending", "idle"])
@pytest.mark.parametrize(
    "history",
    [
        "g2 c1; {lull}3000 reconnect c1 g2",
        "g3 c1; 500 drain g1 +1500; {lull}3000 reconnect c1 g1",
        "g3 c1; 0 service sites; {lull}3000 reconnect c1 g3",
    ],
    ids=["unmoved", "moved", "service-address"],
)
def test_a_live_owner_ends_the_old_session(monkeypatch, history, lull):
    assert (
        sessions_in(
            monkeypatch, history.format(lull=lull) + "; 0 quirk c1 host; 12000 idle c1 +10", identity="c1"
        )
        == 1
    )


def test_a_live_owner_keeps_the_session_of_another_user_of_the_nat_port(monkeypatch):
    schedule = "g2 c1; 0 quirk c1 host; 3000 reconnect c1 g2; 12000 idle c1 +10"
    assert sessions_in(monkeypatch, schedule, identity="neighbour") == 2


@pytest.mark.parametrize(
    "faults",
    [
        "g2 c2; 500 idle c1 +14000; 4000 reconnect c2 g2",
        "g4 c2; 100 reconnect c2 g4; 50 sleep c1 +24000; 5000 crash g3 +15000",
    ],
    ids=["it-answers", "it-sleeps-when-a-late-copy-arrives"],
)
def test_a_device_keeps_connections_to_two_gateways(monkeypatch, faults):
    """The simulator gives each connection an endpoint of its own, so the index ignores those here."""

    def of_one_device(random, number, **shares):
        return replace(draw_habits(random, number, **shares), identity="laptop")

    monkeypatch.setattr("sim.world.cluster.draw_habits", of_one_device)
    monkeypatch.setattr("gossipsa.core.replication.owned_index.outer_tuple", lambda *_: b"laptop")
    outcome = play(f"{faults}; 0 quirk c1 host; 0 quirk c2 host")
    assert not outcome.problem
    assert sessions_of(outcome.cluster) == 2
