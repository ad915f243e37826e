"""A client reconnects with another virtual IP, while its old session awaits a takeover."""

from collections import Counter
from dataclasses import replace

import pytest

from sim.judge.play import play
from sim.world.habits import draw_habits


def sessions_after(monkeypatch, faults, identity):
    """Return the most sessions that a gateway owns or has copies of, after c1 is back under `identity`."""
    drawn = Counter()

    def with_next_address(random, number, **shares):
        drawn[number] += 1
        if drawn[number] == 1:
            return draw_habits(random, number, **shares)
        return replace(draw_habits(random, number + 100, **shares), identity=identity)

    monkeypatch.setattr("sim.world.cluster.draw_habits", with_next_address)
    schedule = f"g4 c1; 0 service sites; 0 quirk c1 android; 0 quirk c1 nat; {faults}"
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


def test_a_sleeper_keeps_its_session_when_its_users_second_device_connects_to_another_gateway(monkeypatch):
    """A NAT may give both devices one port, because their gateways differ. The simulator's NAT never does."""

    def of_one_user(random, number, **shares):
        return replace(draw_habits(random, number, **shares), identity="user")

    monkeypatch.setattr("sim.world.cluster.draw_habits", of_one_user)
    monkeypatch.setattr("gossipsa.core.replication.owned_index.outer_tuple", lambda *_: b"home")
    outcome = play("g2 c2; 500 sleep c1 +14000; 4000 reconnect c2 g2; 0 quirk c1 host; 0 quirk c2 host")
    assert not outcome.problem
    assert sessions_of(outcome.cluster) == 2
