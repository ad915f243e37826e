"""One fault and its repair, judged from the client's side: how long it had no traffic, and where it is."""

import errno

import pytest

from gossipsa.backends.memory.sad import Operation
from gossipsa.core.model.inputs import AddressAction, AddressRequested, DrainRequested, StopDrainRequested
from gossipsa.core.model.settings import TakeoverSettings
from sim.addresses.service_cluster import ServiceCluster
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.injector import Faults
from sim.tracking.uplink import ROUTER, check_uplink
from sim.world.cluster import Cluster, ClusterSettings

pytestmark = pytest.mark.usefixtures("standby")

PACKET_NS = 50 * MILLISECOND_NS
NO_OUTAGE_S = 0.1
BOTH_METHODS = pytest.mark.parametrize("kind", [Cluster, ServiceCluster], ids=["redirect", "address"])


class Mesh:
    """Gateways, of which g1 serves the only client. They have the daemon's default timers."""

    def __init__(self, kind=ServiceCluster, *, gateways=2, seed=1):
        settings = ClusterSettings(
            gateways=gateways, clients=1, packet_interval_ns=PACKET_NS, takeover=TakeoverSettings()
        )
        self.cluster = cluster = kind(settings, seed=seed)
        self.faults = Faults(cluster)
        cluster.start()
        for host in cluster.hosts.values():
            check_uplink(cluster, host)
        cluster.run_for(5 * SECOND_NS)
        self.client = cluster.clients["c1"]
        self.address = self.client.gateway

    def outage_in(self, seconds):
        """Run on, and return the client's longest time without traffic in either direction."""
        longest_ns, client = 0, self.client
        for _ in range(round(seconds * SECOND_NS / PACKET_NS)):
            self.cluster.run_for(PACKET_NS)
            longest_ns = max(longest_ns, self.cluster.clock.now_ns - min(client.received_ns, client.heard_ns))
        assert not client.is_dismissed
        return longest_ns / SECOND_NS

    def isolate(self, name, *more):
        return self.faults.partition([name], {*self.cluster.hosts, "c1", *more} - {name})

    def restart_without_ike_daemon(self, name):
        self.faults.kill_gossipsa(name)
        self.faults.kill_ike_daemon(name)
        self.faults.start_gossipsa(name)
        assert self.outage_in(1) < NO_OUTAGE_S

    def request(self, name, action):
        self.cluster.hosts[name].process.feed(AddressRequested(address=self.address, action=action))

    @property
    def owner(self):
        host = self.cluster.gateway_of(self.client)
        assert self.cluster.serves(host, self.client)
        return host.name

    @property
    def holders(self):
        return self.cluster.holders_of(self.address)


@BOTH_METHODS
@pytest.mark.parametrize("down_s", [0.4, 0.6, 0.8, 1.0, 5.0])
def test_a_standby_without_its_uplink_takes_nothing(kind, down_s):
    mesh = Mesh(kind)
    cuts = mesh.isolate("g2", ROUTER)
    assert mesh.outage_in(down_s) < NO_OUTAGE_S
    mesh.faults.repair(cuts)
    assert mesh.outage_in(5) < NO_OUTAGE_S
    assert not mesh.cluster.statuses()["g2"].counts.get("takeover-begun")
    assert mesh.owner == "g1"


def test_a_holder_without_its_uplink_withdraws_and_does_not_disturb_on_its_return():
    mesh = Mesh()
    cuts = mesh.isolate("g1", ROUTER)
    assert mesh.outage_in(4) < 2
    assert mesh.holders == ["g2"]
    mesh.faults.repair(cuts)
    assert mesh.outage_in(8) < NO_OUTAGE_S
    assert (mesh.holders, mesh.owner) == (["g2"], "g2")


@pytest.mark.parametrize("down_s", [6, 7, 8, 11])
@pytest.mark.parametrize("lost", [("c1", ROUTER), ("c1",)], ids=["cable", "beyond the router"])
def test_an_owner_that_drained_while_cut_off_does_not_reclaim_on_its_return(lost, down_s):
    """By then the new owner has replaced the keys. The client is reachable sooner than the other gateways."""
    mesh = Mesh(Cluster, gateways=3)
    cable, rest = mesh.faults.partition(["g1"], lost), mesh.faults.partition(["g1"], ["g2", "g3"])
    mesh.cluster.hosts["g1"].process.feed(DrainRequested(draining=True))
    assert mesh.outage_in(down_s) < 2
    owner = mesh.owner
    mesh.faults.repair(cable)
    assert mesh.outage_in(1) < NO_OUTAGE_S
    mesh.faults.repair(rest)
    assert mesh.outage_in(8) < NO_OUTAGE_S
    assert mesh.owner == owner


@pytest.mark.parametrize("drain", [DrainRequested, StopDrainRequested])
def test_a_drain_waits_for_the_ike_daemon_of_a_standby_that_has_just_booted(drain):
    mesh = Mesh(Cluster)
    mesh.restart_without_ike_daemon("g2")
    mesh.cluster.hosts["g1"].process.feed(drain(draining=True))
    assert mesh.outage_in(1.5) < NO_OUTAGE_S
    mesh.faults.start_ike_daemon("g2")
    assert mesh.outage_in(2) < 0.5
    assert mesh.owner == "g2"


@pytest.mark.installs_singly
def test_a_takeover_is_retried_when_the_ike_daemon_starts_for_the_first_time():
    mesh = Mesh(Cluster)
    mesh.restart_without_ike_daemon("g2")
    mesh.faults.crash_host("g1")
    assert mesh.outage_in(1.5) > 1
    mesh.faults.start_ike_daemon("g2")
    assert mesh.outage_in(3) < 2.5
    assert mesh.owner == "g2"


@pytest.mark.parametrize("first", [DrainRequested, StopDrainRequested])
def test_a_stop_retries_a_failed_switchover_before_it_gives_up(first):
    mesh = Mesh(Cluster)
    owner = mesh.cluster.hosts["g1"].process
    for operation in Operation:
        mesh.faults.refuse("g2", operation, errno.ENOMEM, 8)
    owner.feed(first(draining=True))
    assert mesh.outage_in(2) < 0.5
    assert mesh.cluster.statuses()["g1"].counts["handover-failed"]
    mesh.cluster.hosts["g2"].refusals.clear()
    if first is DrainRequested:
        owner.feed(StopDrainRequested(draining=True))
    assert mesh.outage_in(5) < 0.5
    assert mesh.owner == "g2"


def test_the_client_and_the_pin_stay_when_the_switch_of_all_gateways_restarts():
    mesh = Mesh()
    mesh.request("g1", AddressAction.PIN)
    cuts = mesh.isolate("g1", ROUTER) + mesh.isolate("g2", ROUTER)
    mesh.outage_in(15)
    mesh.faults.repair(cuts)
    assert mesh.outage_in(8) < 15 + 3
    assert (mesh.holders, mesh.owner) == (["g1"], "g1")
    assert mesh.cluster.statuses()["g1"].addresses[0].pinned


@pytest.mark.parametrize("down_s", [2, 3.5, 5, 8])
def test_a_gateway_that_returns_from_a_partition_takes_no_client(down_s):
    mesh = Mesh(Cluster, gateways=3)
    cuts = mesh.isolate("g3")
    mesh.outage_in(down_s)
    mesh.faults.repair(cuts)
    assert mesh.outage_in(10) < NO_OUTAGE_S
    assert mesh.owner == "g1"


@pytest.mark.parametrize("action", [AddressAction.UNPIN, AddressAction.PIN])
def test_the_address_leaves_a_dead_ike_daemon(action):
    mesh = Mesh()
    mesh.request("g1", action)
    mesh.faults.kill_ike_daemon("g1")
    assert mesh.outage_in(4.5) < 1
    assert (mesh.holders, mesh.owner) == (["g2"], "g2")
    mesh.faults.start_ike_daemon("g1")
    assert mesh.outage_in(5) < NO_OUTAGE_S


@BOTH_METHODS
def test_a_gateway_that_left_keeps_its_client_until_it_falls_silent(kind):
    mesh = Mesh(kind)
    mesh.faults.leave("g1", 60 * SECOND_NS)
    assert mesh.outage_in(5) < NO_OUTAGE_S
    assert mesh.owner == "g1"
    mesh.faults.crash_host("g1")
    assert mesh.outage_in(5) < 2
    assert mesh.owner == "g2"


def test_the_address_fails_over_if_its_holder_is_gone_right_after_leaving():
    mesh = Mesh()
    mesh.faults.kill_ike_daemon("g1")
    mesh.faults.leave("g1", 60 * SECOND_NS)
    mesh.outage_in(0.2)
    mesh.faults.crash_host("g1")
    assert mesh.outage_in(5) < 2
    assert (mesh.holders, mesh.owner) == (["g2"], "g2")


def test_two_drains_at_the_same_moment_leave_the_address_in_service():
    mesh = Mesh()
    mesh.faults.drain("g1")
    mesh.faults.drain("g2")
    assert mesh.outage_in(4) < 1
    assert mesh.holders == [mesh.owner]


def test_the_operator_overrides_a_veto_but_not_a_live_holder():
    mesh = Mesh()
    mesh.request("g2", AddressAction.TAKE)
    mesh.faults.kill_gossipsa("g1")
    assert mesh.outage_in(3) < NO_OUTAGE_S
    assert mesh.holders == ["g1"]
    mesh.request("g2", AddressAction.TAKE)
    assert mesh.outage_in(3) < 1
    assert mesh.owner == "g2"


def test_a_standby_takes_an_address_whose_home_gateway_has_no_ike_daemon():
    mesh = Mesh()
    for step in (mesh.faults.crash_host, mesh.faults.restart_host):
        step("g1")
        step("g2")
    mesh.faults.kill_gossipsa("g1")
    mesh.faults.kill_ike_daemon("g1")
    mesh.cluster.hosts["g1"].has.clear()
    mesh.faults.start_gossipsa("g1")
    mesh.cluster.run_for(17 * SECOND_NS)
    assert mesh.holders == ["g2"]
