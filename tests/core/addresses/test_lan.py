"""Service addresses go on at another gateway, and each is at one in the end, whatever happened before."""

from random import Random

import msgspec
import pytest

from gossipsa.core.model.inputs import AddressAction, AddressRequested
from gossipsa.core.model.settings import TakeoverSettings
from sim.addresses.lan import MS, Lan, S

SETTLED_NS = 30 * S


@pytest.fixture
def lan():
    found = Lan(3, seed=1)
    found.run(5 * S)
    return found


def test_each_address_is_at_its_own_gateway_at_first(lan):
    for host in lan.hosts.values():
        assert lan.holders(host.home) == lan.held(host.home) == [host.name]


def test_an_address_goes_on_within_a_second_of_the_death_of_its_gateway(lan):
    dead = lan.hosts["g0"]
    dead.stop()
    lan.run(900 * MS)
    (standby,) = lan.holders(dead.home)
    assert standby != "g0"
    lan.run(SETTLED_NS)
    assert lan.holders(dead.home) == [standby]


def test_an_address_goes_on_though_it_was_there_before_the_taker():
    """Who can take it came into sight after it was told, and the order was looked at meanwhile."""
    lan = Lan(2, seed=1)
    for host in lan.hosts.values():
        host.stop()
        host.has[host.home] = 0
        host.start()
    for _ in range(50):
        lan.run(100 * MS)
        for host in lan.hosts.values():
            host.core.statuses(now_ns=lan.now_ns)
    lan.hosts["g0"].stop()
    lan.run(2 * S)
    assert lan.holders(lan.hosts["g0"].home) == ["g1"]


@pytest.mark.parametrize("seed", range(4))
def test_an_address_goes_on_though_its_holder_died_before_it_named_any_taker(seed):
    lan = Lan(3, seed=seed)
    lan.run(5 * S)
    dead = lan.hosts["g0"]
    dead.start()
    lan.run(400 * MS)
    for name in ("g1", "g2"):
        # It hears of them later than they of it.
        (known,) = (each for each in lan.hosts[name].core if each.address == dead.home)
        known.claims["g0"] = msgspec.structs.replace(known.claims["g0"], standbys=())
    dead.stop()
    lan.run(3 * S)
    assert len(lan.holders(dead.home)) == 1


def test_the_next_taker_goes_on_when_the_first_one_dies_too(lan):
    dead = lan.hosts["g0"]
    dead.stop()
    lan.run(5 * S)
    (standby,) = lan.holders(dead.home)
    lan.hosts[standby].stop()
    lan.run(2 * S)
    (left,) = lan.holders(dead.home)
    assert left not in ("g0", standby)
    assert lan.holders(lan.hosts[standby].home) == [left]


def test_a_gateway_whose_ike_daemon_answers_keeps_its_address(lan):
    lan.cut = {frozenset(("g0", "g1")), frozenset(("g0", "g2"))}
    lan.run(SETTLED_NS)
    assert lan.holders(lan.hosts["g0"].home) == ["g0"]
    assert lan.stolen == []


def test_a_gateway_that_is_back_leaves_its_address_where_it_is(lan):
    dead = lan.hosts["g0"]
    dead.stop()
    lan.run(5 * S)
    (standby,) = lan.holders(dead.home)
    dead.start()
    lan.run(SETTLED_NS)
    assert lan.holders(dead.home) == [standby]


@pytest.mark.parametrize("seed", [1, 25, 36])
def test_a_gateway_that_boots_with_its_address_gives_it_up_to_whoever_serves_there(seed):
    """Whatever others remember of its earlier boot."""
    lan = Lan(3, seed=seed)
    lan.run(5 * S)
    dead = lan.hosts["g0"]
    dead.stop(keeps=True)
    lan.run(5 * S)
    (standby,) = lan.held(dead.home)
    dead.start()
    lan.run(2 * S)
    assert lan.holders(dead.home) == [standby]
    assert lan.neighbours[dead.home].name == standby


@pytest.mark.parametrize("seed", range(6))
def test_a_taker_whose_gossipsa_begins_anew_keeps_the_address(seed):
    """The gateway from which it took it is back before the taker has found its clients again."""
    lan = Lan(2, seed=seed)
    lan.run(5 * S)
    former, standby = lan.hosts["g0"], lan.hosts["g1"]
    former.serves = former.home
    lan.is_deaf = True
    lan.cut = {frozenset(("g0", "g1"))}
    lan.run(5 * S)
    standby.start()
    lan.cut.clear()
    lan.run(3 * S)
    assert lan.holders(former.home) == ["g1"]


def test_an_address_that_the_first_taker_cannot_take_goes_to_the_next(lan):
    dead = lan.hosts["g0"]
    dead.stop()
    lan.run(5 * S)
    (standby,) = lan.holders(dead.home)
    dead.start()
    lan.hosts[standby].refuses = True
    lan.run(5 * S)
    lan.hosts[standby].stop()
    lan.run(5 * S)
    assert len(lan.holders(dead.home)) == 1


def test_an_address_that_its_taker_lost_unnoticed_goes_to_the_next(lan):
    """It was started again before anybody missed it, and nothing gives it the address back."""
    dead = lan.hosts["g0"]
    dead.stop()
    lan.run(5 * S)
    (standby,) = lan.holders(dead.home)
    lan.hosts[standby].stop()
    lan.run(100 * MS)
    lan.hosts[standby].start()
    lan.run(10 * S)
    assert len(lan.holders(dead.home)) == 1
    assert lan.holders(lan.hosts[standby].home) == [standby]


def test_an_address_can_be_passed_on_by_plan(lan):
    home = lan.hosts["g0"].home
    lan.hosts["g0"].run(lambda core, now_ns: core.pass_on(home, "g1", now_ns=now_ns))
    lan.run(500 * MS)
    assert lan.holders(home) == lan.held(home) == ["g1"]


@pytest.mark.parametrize(("refuses", "delay_s", "holder"), [(False, 17, "g1"), (True, 1, "g0")])
def test_a_planned_move_waits_for_a_slow_command_but_not_for_a_failed_one(refuses, delay_s, holder):
    lan = Lan(3, seed=1)
    for host in lan.hosts.values():
        host.addresses = msgspec.structs.replace(host.addresses, taking_ns=20 * S)
        host.start()
    lan.run(5 * S)
    sender, target = lan.hosts["g0"], lan.hosts["g1"]
    sender.serves, target.refuses, target.delay_ns = sender.home, refuses, delay_s * S
    sender.run(lambda core, now_ns: core.pass_on(sender.home, "g1", now_ns=now_ns))
    lan.run((delay_s + 2) * S)
    assert lan.holders(sender.home) == lan.held(sender.home) == [holder]


def test_an_address_that_nobody_accepts_comes_back(lan):
    home = lan.hosts["g0"].home
    lan.hosts["g1"].refuses = True
    lan.hosts["g0"].run(lambda core, now_ns: core.pass_on(home, "g1", now_ns=now_ns))
    lan.run(10 * S)
    assert len(lan.holders(home)) == 1
    assert lan.holders(home) != ["g1"]


@pytest.mark.parametrize("seed", range(25))
def test_whatever_happens_each_address_is_at_one_gateway_in_the_end(seed):
    random = Random(seed)
    lan = Lan(random.randint(2, 5), seed=seed)
    lan.run(random.randrange(6 * S))
    names = list(lan.hosts)
    for _ in range(random.randint(1, 8)):
        host = lan.hosts[random.choice(names)]
        match random.randrange(5):
            case 0 | 1 if host.is_on:
                host.stop(keeps=random.random() < 0.3)
            case 0 | 1:
                host.start()
            case 2:
                lan.cut ^= {frozenset((host.name, other)) for other in names if other != host.name}
            case 3:
                host.refuses = not host.refuses
            case 4:
                other = random.choice(names)
                host.run(lambda core, now_ns, home=host.home, to=other: core.pass_on(home, to, now_ns=now_ns))
        lan.run(random.randrange(3 * S))
    lan.cut.clear()
    for host in lan.hosts.values():
        host.refuses = False
        if not host.is_on:
            host.start()
    lan.run(2 * SETTLED_NS)
    for host in lan.hosts.values():
        assert len(lan.holders(host.home)) == 1, (host.name, lan.reports)
        assert lan.held(host.home) == lan.holders(host.home)
    moves = len([each for each in lan.reports if each[2].startswith("address-held")])
    lan.run(SETTLED_NS)
    assert len([each for each in lan.reports if each[2].startswith("address-held")]) == moves


@pytest.mark.parametrize("seed", range(12))
def test_an_address_is_at_one_gateway_after_a_partition_though_half_of_all_messages_are_lost(seed):
    lan = Lan(3, seed=seed, loss=0.5)
    lan.run(5 * S)
    alone = lan.hosts["g0"]
    lan.is_deaf = True
    lan.cut = {frozenset(("g0", "g1")), frozenset(("g0", "g2"))}
    lan.run(8 * S)
    lan.cut.clear()
    lan.run(SETTLED_NS)
    assert len(lan.holders(alone.home)) == 1
    (holder,) = lan.held(alone.home)
    for host in lan.hosts.values():
        status = {each.address: each for each in host.core.statuses(now_ns=lan.now_ns)}[str(alone.home)]
        assert status.holder == holder


def test_a_gateway_that_is_emptied_passes_its_addresses_on_unless_they_are_pinned(lan):
    drained, pinned = lan.hosts["g0"], lan.hosts["g1"]
    pin = AddressRequested(address=pinned.home, action=AddressAction.PIN)
    pinned.feed(pin)
    for host in (drained, pinned):
        host.run(lambda core, _: core.drain(draining=True))
    lan.run(3 * S)
    assert lan.holders(drained.home) == ["g2"]
    assert lan.holders(pinned.home) == ["g1"]


@pytest.mark.parametrize("loses_power", [False, True])
def test_a_pin_outlasts_gossipsa_and_ends_with_its_gateway(lan, loses_power):
    host = lan.hosts["g1"]
    host.feed(AddressRequested(address=host.home, action=AddressAction.PIN))
    if loses_power:
        host.stop(keeps=True)
    host.start()
    (status,) = (each for each in host.core.statuses(now_ns=lan.now_ns) if each.address == str(host.home))
    assert status.pinned == bool(host.pins) == (not loses_power)


def test_a_pin_does_not_come_back_with_an_address_that_was_moved(lan):
    host = lan.hosts["g1"]
    host.feed(AddressRequested(address=host.home, action=AddressAction.PIN))
    host.feed(AddressRequested(address=host.home, action=AddressAction.MOVE, to="g2"))
    lan.run(3 * S)
    lan.hosts["g2"].feed(AddressRequested(address=host.home, action=AddressAction.MOVE, to="g1"))
    lan.run(3 * S)
    assert lan.holders(host.home) == ["g1"]
    assert not any(each.pinned for each in host.core.statuses(now_ns=lan.now_ns))
    assert host.pins == ()


def test_an_address_returns_once_its_home_has_been_well_for_long_enough():
    lan = Lan(3, seed=1, takeover=TakeoverSettings(return_after_ns=10 * S))
    lan.run(5 * S)
    home = lan.hosts["g0"]
    waits = []
    for _ in range(2):
        home.stop()
        lan.run(2 * S)
        assert lan.holders(home.home) != ["g0"]
        home.start()
        back_ns = lan.now_ns
        while lan.holders(home.home) != ["g0"]:
            lan.run(S)
        waits.append((lan.now_ns - back_ns) // S)
    assert 10 <= waits[0] <= 13
    assert waits[1] >= 20, "who fails again and again waits longer"


def test_status_tells_who_holds_an_address_since_when_and_why(lan):
    lan.hosts["g0"].stop()
    lan.run(10 * S)
    (standby,) = lan.holders(lan.hosts["g0"].home)
    for host in lan.hosts.values():
        if host.core is not None:
            found = {each.address: each for each in host.core.statuses(now_ns=lan.now_ns)}
            status = found[str(lan.hosts["g0"].home)]
            assert (status.home, status.holder, status.reason) == ("g0", standby, "taken")
            assert 8 <= status.since_s <= 10
            assert len(status.takers) == 1
            assert status.others == ()


@pytest.mark.parametrize("has_clients", [True, False])
def test_after_a_partition_an_address_stays_with_the_gateway_that_has_its_clients(lan, has_clients):
    """Nothing of it reached the others, who took its address; whoever spoke to it went on doing so."""
    alone = lan.hosts["g0"]
    alone.serves = alone.home if has_clients else None
    lan.is_deaf = True
    lan.cut = {frozenset(("g0", "g1")), frozenset(("g0", "g2"))}
    lan.run(5 * S)
    assert len(lan.holders(alone.home)) == 2
    lan.cut.clear()
    lan.run(3 * S)
    (holder,) = lan.holders(alone.home)
    assert lan.held(alone.home) == [holder]
    assert (holder == "g0") is has_clients


def test_the_network_is_told_again_until_that_succeeds(lan):
    """The address stays where its clients are, and leads to the gateway that gave it up."""
    alone = lan.hosts["g0"]
    alone.serves = alone.home
    lan.is_deaf = True
    lan.cut = {frozenset(("g0", "g1")), frozenset(("g0", "g2"))}
    lan.run(5 * S)
    alone.refuses = True
    lan.cut.clear()
    lan.run(3 * S)
    assert lan.held(alone.home) == ["g0"]
    assert lan.neighbours[alone.home] is not alone
    alone.refuses = False
    lan.run(6 * S)
    assert lan.neighbours[alone.home] is alone


@pytest.mark.parametrize("seed", range(3))
def test_an_address_that_its_home_cannot_take_goes_to_another_gateway(seed):
    lan = Lan(3, seed=seed)
    home = lan.hosts["g0"]
    home.refuses = True
    lan.run(8 * S)
    assert len(lan.holders(home.home)) == 1


def test_an_address_that_was_refused_and_whose_former_holder_died_goes_on():
    """The host refused what was passed to it, and nobody else is left."""
    lan = Lan(2, seed=1)
    lan.run(5 * S)
    former, heir = lan.hosts["g0"], lan.hosts["g1"]
    heir.refuses = True
    former.run(lambda core, now_ns: core.pass_on(former.home, heir.name, now_ns=now_ns))
    lan.run(100 * MS)
    former.stop()
    heir.refuses = False
    lan.run(2 * SETTLED_NS)
    assert lan.held(former.home) == [heir.name]


@pytest.mark.parametrize("seed", range(10))
def test_takers_that_hear_each_other_by_ike_alone_do_not_both_take_an_address(seed):
    """Each takes the other one for dead; the first one's IKE daemon answers at the address in time."""
    lan = Lan(3, seed=seed)
    lan.run(5 * S)
    lan.cut = {frozenset(("g1", "g2"))}
    lan.run(5 * S)
    dead = lan.hosts["g0"]
    dead.stop()
    for _ in range(200):
        lan.run(10 * MS)
        assert len(lan.holders(dead.home)) <= 1
    assert len(lan.holders(dead.home)) == 1
    assert lan.stolen == []
