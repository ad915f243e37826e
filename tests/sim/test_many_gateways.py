"""Meshes beyond a pair: survivors that inherit many addresses, and standbys that are equally near."""

from itertools import permutations

import pytest

from gossipsa.core.model.settings import AddressSettings
from sim.addresses.service_cluster import SERVICE_NETWORK, ServiceCluster
from sim.checkers import Violation
from sim.checkers.quiet_day import DayIsQuiet
from sim.engine.virtual_clock import MILLISECOND_NS as MS
from sim.engine.virtual_clock import SECOND_NS as S
from sim.faults.injector import Faults
from sim.world.cluster import ClusterSettings
from sim.world.network import Weather


class ManyAddresses(ServiceCluster):
    def address_settings(self, host):
        home = self.hosts[host.name].home
        return AddressSettings(own=tuple(home + 2 * at for at in range(33)), takes=(SERVICE_NETWORK,))


def test_survivor_with_more_addresses_than_one_gateway_may_own_is_still_heard():
    mesh = ManyAddresses(
        ClusterSettings(gateways=2, clients=2, packet_interval_ns=S, is_watched=False), seed=1
    )
    mesh.start()
    mesh.run_for(15 * S)
    Faults(mesh).crash_host("g1")
    mesh.run_for(5 * S)
    Faults(mesh).restart_host("g1")
    while not (counts := mesh.statuses()["g1"].counts).get("gateway-alive"):
        # Without a session, g1 can refuse only a hello that has overtaken g2's introduction.
        mesh.run_for(MS // 10)
        assert mesh.clock.now_ns < 30 * S
    mesh.run_for(20 * S)
    assert mesh.statuses()["g1"].counts.get("message-refused") == counts.get("message-refused")
    refused = [it for it in mesh.trace.notes if it.node == "g1" and it.text.startswith("message-refused")]
    assert len(refused) == counts.get("message-refused", 0) <= 1
    assert all("stranger" in each.text for each in refused)
    Faults(mesh).crash_host("g2")
    mesh.run_for(2 * S)
    assert len(mesh.hosts["g1"].has) == 66


def five_gateways(latency_ns):
    mesh = ServiceCluster(
        ClusterSettings(gateways=5, clients=5, packet_interval_ns=S, is_watched=False), seed=1
    )
    for one, other in permutations(mesh.hosts, 2):
        mesh.network.set_latency(one, other, latency_ns)
    mesh.start()
    mesh.run_for(20 * S)
    return mesh


def replicas_and_keys(mesh):
    clients = (each for host in mesh.running() for each in host.process.client_statuses())
    return {each.owner: (set(each.replicas), each.inbound_spis) for each in clients if each.role == "owner"}


@pytest.mark.parametrize(("latency_ns", "loss"), [(MS // 2, 0), (10 * MS, 0.01)], ids=["busy hosts", "wan"])
def test_varying_delay_moves_no_copy_and_causes_no_rekey(latency_ns, loss):
    mesh = five_gateways(latency_ns)
    checker = DayIsQuiet(mesh)
    checker.sample()
    before = replicas_and_keys(mesh)
    mesh.network.weather = Weather(lateness=0.1, late_ns=30 * MS, loss=loss)
    for _ in range(90):
        mesh.run_for(S)
        checker.sample()
    assert replicas_and_keys(mesh) == before


def test_copies_leave_a_standby_that_stays_far_away():
    mesh = five_gateways(MS // 2)
    checker = DayIsQuiet(mesh)
    checker.sample()
    far = min(replicas_and_keys(mesh)["g1"][0])
    for ends in permutations(("g1", far)):
        mesh.network.set_latency(*ends, 20 * MS)
    mesh.run_for(75 * S)
    assert far not in replicas_and_keys(mesh)["g1"][0]
    with pytest.raises(Violation, match="have moved"):
        checker.sample()
