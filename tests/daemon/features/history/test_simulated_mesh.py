"""The history of simulated failures is true, and every gateway has the same."""

from ipaddress import ip_address

import pytest

from examples.playground.history import SimulatedHistory, inspection_of
from gossipsa.core.model.effects import Report
from sim.campaigns.standard import prepare_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.faults.schedule import parse_schedule


class Watched:
    def __init__(self, schedule):
        self.run = prepare_schedule(parse_schedule(schedule), 1)
        self.run.advance(0)
        self.cluster = self.run.stage.cluster
        self.history = SimulatedHistory(self.cluster, unix_s=lambda: self.cluster.clock.now_ns / SECOND_NS)
        self.history.step()
        self.cluster.clock.every(SECOND_NS // 10, self.history.step)

    def clients(self):
        return {host.name: inspection_of(host).roles()["owner"] for host in self.cluster.running()}

    def at(self, seconds):
        self.run.advance(seconds * SECOND_NS)
        first, *others = (self.history.entries(host.name) for host in self.cluster.running())
        assert others == [first] * len(others)
        return first


def test_clients_that_die_with_all_their_copies_are_lost():
    mesh = Watched(
        "g5 c15; 500 crash g1 +60000; 500 crash g2 +60000; 500 crash g3 +60000; 500 crash g4 +60000"
    )
    before = mesh.clients()
    entries = mesh.at(12)
    assert {each.gateway: each.moved + each.lost for each in entries} == {
        name: count for name, count in before.items() if count and name != "g5"
    }
    assert sum(each.lost for each in entries) == 15 - mesh.clients()["g5"] > 0
    assert all(each.lost_is_complete for each in entries)


@pytest.mark.parametrize(
    "more",
    ["", "; 0 service lan", "; 6000 kill g3 +500", "; 6000 kill g2 +500"],
    ids=["redirect", "service address", "another restarts", "it restarts"],
)
def test_isolated_gateway_blames_nobody_once_it_is_back(more):
    mesh = Watched(f"g4 c8; 500 divide g2|g1,g3,g4,c1,c2,c3,c4,c5,c6,c7,c8 +10000{more}")
    clients = mesh.clients()["g2"]
    entries = mesh.at(16)
    assert [(each.gateway, each.moved, each.lost) for each in entries] == [("g2", clients, 0)]


def test_gateway_whose_charon_still_answers_has_lost_nobody():
    assert Watched("g4 c4; 500 kill g1 +60000").at(10) == ()


def test_failover_stays_as_it_was_when_its_new_owner_is_drained():
    mesh = Watched("g4 c4; 0 service lan; 500 crash g1 +60000")
    (failover,) = mesh.at(20)
    (owner,) = failover.to
    Faults(mesh.cluster).drain(owner)
    earlier, drain = mesh.at(25)
    assert (earlier, drain.gateway, drain.planned) == (failover, owner, True)
    address = failover.addresses[0]
    (holder,) = mesh.cluster.holders_of(ip_address(address))
    inspection_of(mesh.cluster.hosts[holder]).note(
        Report(event="address-held", gateway="g1", detail=address), now_ns=0
    )
    assert mesh.at(26)[0] == failover, "a holder that still doubted the dead gateway names that one"
