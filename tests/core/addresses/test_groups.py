"""A group has one election, and goes to a gateway that can place all of it if there is one."""

from ipaddress import ip_address, ip_network

import pytest

from gossipsa.core.model.address_messages import GroupObstacle
from gossipsa.core.model.inputs import GroupsChecked
from gossipsa.core.model.settings import AddressSettings, TakeoverSettings
from sim.addresses.lan import Lan, S

FIRST, SECOND, INNER = map(ip_address, ("192.0.2.100", "2001:db8::100", "10.0.0.100"))


def configure(host, *group):
    own = group[:1] if host.name == "g0" else ()
    host.addresses = AddressSettings(own=own, takes=(ip_network(group[0]),), groups=(group,))
    host.start()


@pytest.fixture
def lan():
    found = Lan(3, seed=1, takeover=TakeoverSettings(return_after_ns=10 * S))
    for host in found.hosts.values():
        configure(host, FIRST, SECOND, INNER)
    found.run(5 * S)
    return found


def obstruct(lan, *names, is_total=False):
    for name in names:
        lan.hosts[name].feed(
            GroupsChecked(obstacles={FIRST: GroupObstacle(reason="no VLAN", is_total=is_total)})
        )
    lan.run(2 * S)


def status(lan, name="g0"):
    (found,) = lan.hosts[name].core.statuses(now_ns=lan.now_ns)
    return found


def moves(lan):
    return sum(text.startswith("address-held") for _, _, text in lan.reports) - 1


def test_a_drain_waits_for_the_clients_of_every_member(lan):
    lan.hosts["g0"].serves = SECOND
    lan.hosts["g0"].core.drain(draining=True)
    lan.run(5 * S)
    assert (status(lan).holder, status(lan).clients) == ("g0", 1)


@pytest.mark.parametrize(("worse", "better"), [("g1", "g2"), ("g2", "g1")])
def test_an_incomplete_standby_comes_last(lan, worse, better):
    obstruct(lan, worse)
    assert (status(lan).takers, status(lan).incomplete) == ((better, worse), {worse: "no VLAN"})
    for dead, heir in (("g0", better), (better, worse)):
        lan.hosts[dead].stop()
        lan.run(3 * S)
        assert lan.holders(FIRST) == [heir]
        assert lan.hosts[heir].core.take_came() == (FIRST, SECOND, INNER)


def test_a_gateway_that_cannot_add_the_first_address_is_no_standby(lan):
    obstruct(lan, "g1", is_total=True)
    assert status(lan).takers == ("g2",)


def test_an_incomplete_group_moves_once_when_a_better_gateway_appears(lan):
    obstruct(lan, *lan.hosts)
    lan.run(30 * S)
    assert moves(lan) == 0
    lan.hosts["g2"].feed(GroupsChecked(obstacles={}))
    lan.run(60 * S)
    assert (lan.holders(FIRST), moves(lan)) == (["g2"], 1)


def test_groups_with_different_first_addresses_still_have_one_holder(lan):
    lan.hosts["g1"].stop()
    lan.run(2 * S)
    configure(lan.hosts["g1"], SECOND, INNER)
    lan.run(30 * S)
    assert (moves(lan), status(lan, "g1").holder, status(lan).takers) == (0, "g0", ("g2", "g1"))
    assert "not in the group" in status(lan).incomplete["g1"]
    lan.hosts["g0"].run(lambda core, now_ns: core.pass_on(INNER, "g1", now_ns=now_ns))
    lan.run(S)
    assert (lan.holders(FIRST), lan.holders(SECOND), status(lan).holder) == ([], ["g1"], "g1")
