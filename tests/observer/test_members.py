"""What a member owes the others, also where no gateway of ours would help it out."""

import msgspec

from examples.observer.observer import Observer
from examples.observer.sessions import FRAME
from gossipsa.wire.codec import encode
from gossipsa.wire.trust import RevokedName, sign_trust_list
from tests.authorities import AUTHORITY, TRUST
from tests.observer.network import Network, acquaintances, all_see, seen
from tests.wire.test_enrolment_key import enrolled

FOUR = dict.fromkeys("abcd", "alive")


def test_death_is_found_by_witnesses_and_life_is_not_taken_for_death() -> None:
    network = Network()
    a, b, c, d = (network.start(name) for name in FOUR)
    network.run(3)
    assert all_see((a, b, c, d), FOUR)
    network.kill(d)
    network.run(6)
    assert all_see((a, b, c), FOUR | {"d": "failed"})
    network.run(20)
    assert all_see((a, b, c), FOUR | {"d": "failed"})


def test_member_that_stood_still_takes_nobody_for_dead() -> None:
    network = Network()
    hosts = [network.start(name) for name in "abc"]
    network.run(3)
    network.now_s += 30
    network.run(3)
    assert all_see(hosts, dict.fromkeys("abc", "alive"))
    assert not [happening for host in hosts for happening in host.happenings if happening[1] == "failed"]


def test_boot_after_a_death_speaks_above_the_one_before() -> None:
    network = Network()
    a, b, c = (network.start(name) for name in "abc")
    network.run(3)
    place = next(place for place, host in network.hosts.items() if host is c)
    network.kill(c)
    network.run(6)
    assert seen(a)["c"] == "failed"
    again = network.start("c", place=place)
    network.run(3)
    assert all_see((a, b, again), dict.fromkeys("abc", "alive"))


def test_second_host_with_the_same_identity_makes_one_of_them_end() -> None:
    network = Network()
    network.start("a")
    first = network.start("b")
    network.run(3)
    second = network.start("b")
    network.run(5)
    assert [bool(host.end_reason) for host in (first, second)].count(True) == 1


def test_member_joins_over_streams_alone() -> None:
    network = Network(passes=lambda _source, _place, way: way == FRAME)
    a, b = network.start("a"), network.start("b")
    network.run(2)
    assert (seen(a), seen(b)) == ({"b": "alive"}, {"a": "alive"})


def test_goodbye_is_no_death() -> None:
    network = Network()
    a, b, c = (network.start(name) for name in "abc")
    network.run(3)
    c.leave(network.now_s)
    network.carry()
    network.kill(c)
    network.run(5)
    assert all_see((a, b), {"a": "alive", "b": "alive", "c": "left"})


def test_who_left_is_forgotten_after_a_day() -> None:
    network = Network()
    a, b, c = (network.start(name) for name in "abc")
    network.run(3)
    c.leave(network.now_s)
    network.carry()
    network.kill(c)
    network.now_s += 86_000
    network.run(2)
    assert all_see((a, b), {"a": "alive", "b": "alive", "c": "left"})
    network.now_s += 500
    network.run(2)
    assert all_see((a, b), {"a": "alive", "b": "alive"})


def test_newer_trust_list_spreads_and_who_is_revoked_is_none_of_ours() -> None:
    network = Network()
    a, b, c = (network.start(name) for name in "abc")
    network.run(3)
    revoked = (RevokedName(name="c", until_s=1 << 40),)
    unsigned = msgspec.structs.replace(TRUST, version=TRUST.version + 1, revoked_names=revoked)
    newer = sign_trust_list(unsigned, AUTHORITY)
    d = network.start("d", trust=newer)
    network.run(3)
    assert all_see((a, b, d), dict.fromkeys("abd", "alive"))
    c.hear(b"\x01\x08" + encode(newer), next(iter(network.hosts)), network.now_s)
    assert "revoked" in c.end_reason


def test_member_that_dies_just_after_the_join_is_declared_dead() -> None:
    """A member testifies only against members that have answered it, so it must probe new ones at once."""
    network = Network()
    *others, victim = (network.start(name) for name in "abc")
    network.run(0.3)
    assert all_see([*others, victim], dict.fromkeys("abc", "alive"))
    network.kill(victim)
    network.run(10)
    assert all_see(others, {"a": "alive", "b": "alive", "c": "failed"})


def test_restarted_seed_learns_the_mesh_from_its_members() -> None:
    network = Network()
    a, b, c = (network.start(name) for name in "abc")
    network.run(3)
    place = next(iter(network.hosts))
    network.kill(a)
    network.run(6)
    again = network.hosts[place] = Observer(acquaintances("a"), own=place, seeds=())
    network.run(6)
    assert all_see((again, b, c), dict.fromkeys("abc", "alive"))


def test_enrolled_identity_is_ignored_without_dropping_its_packet() -> None:
    assert acquaintances("a").meet(enrolled("vpn-1")) is None
