"""The simulated driver shares what two records of one client need in the kernel, as the daemon does."""

from msgspec.structs import replace

from gossipsa.core.model.effects import InstallClient, RemoveClient, RouteClient
from gossipsa.identifiers import BootId, ClientId, Epoch
from gossipsa.ipsec.security_association import IkeSpis
from sim.engine.virtual_clock import SECOND_NS
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.driver import Driver

BEFORE, ANEW = ClientId(bytes(16)), ClientId(bytes([1]) * 16)
"""Two records of one client: of the connection that it gave up, and of the one it has."""


def _cluster() -> Cluster:
    cluster = Cluster(ClusterSettings(gateways=1, clients=1), seed=1)
    cluster.start()
    cluster.run_for(2 * SECOND_NS)
    return cluster


def test_block_stays_until_no_record_of_the_client_needs_it() -> None:
    cluster = _cluster()
    host, client = cluster.hosts["g1"], cluster.clients["c1"]
    assert host.ike_daemon is not None
    (known,) = host.ike_daemon
    driver = Driver(host, boot=9)
    assert host.process is not None
    driver.process = host.process
    epoch, bare = Epoch(1, BootId(bytes(16))), replace(known.state, children=())
    ike_sa = replace(bare.ike_sa, virtual_addresses=(client.inner_address,))
    states = {
        record: replace(bare, ike_sas=(replace(ike_sa, spis=IkeSpis(record[:8], record[8:])),))
        for record in (BEFORE, ANEW)
    }
    for record, state in states.items():
        driver.carry_out(InstallClient(client=record, epoch=epoch, state=state, numbers=()))
    for record, state in states.items():
        cluster.run_for(SECOND_NS // 20)
        assert host.kernel.is_blocked(client.inner_address)
        driver.carry_out(RemoveClient(client=record, epoch=epoch, state=state))
    cluster.run_for(SECOND_NS // 20)
    assert not host.kernel.is_blocked(client.inner_address)


def test_route_stays_until_no_record_of_the_client_needs_it() -> None:
    cluster = _cluster()
    host, client = cluster.hosts["g1"], cluster.clients["c1"]
    assert host.ike_daemon is not None
    (known,) = host.ike_daemon
    assert host.process is not None
    driver = Driver(host, boot=9)
    driver.process = host.process
    epoch = Epoch(1, BootId(bytes(16)))
    for record in (BEFORE, ANEW):
        driver.carry_out(RouteClient(client=record, state=known.state, present=True))
    driver.carry_out(RemoveClient(client=BEFORE, epoch=epoch, state=known.state))
    cluster.run_for(SECOND_NS // 10)
    assert host.kernel.routes() == (client.inner_address,)
    driver.carry_out(RouteClient(client=ANEW, state=known.state, present=False))
    cluster.run_for(SECOND_NS // 10)
    assert host.kernel.routes() == ()
