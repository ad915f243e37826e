"""Clients hold their own state, and gateways get new identities, or have theirs revoked."""

import pytest

from gossipsa.core.model.settings import ReplicationSettings
from gossipsa.wire.authority import revoke
from sim.checkers import Patience, watch
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.tickets.cluster import TicketCluster
from sim.world.cluster import ClusterSettings
from sim.world.mesh_authority import START_S
from tests.sim.operators import install_trust_list, restart

_RENEWED_WITHIN_NS = 3 * SECOND_NS
"""Helpers are told to fetch a new ticket."""


@pytest.fixture
def cluster() -> TicketCluster:
    """A mesh without copies. All clients have tickets."""
    settings = ClusterSettings(gateways=3, clients=3, replication=ReplicationSettings(replicas=0))
    cluster = TicketCluster(settings, seed=1)
    watch(cluster, Patience())
    cluster.start()
    cluster.run_for(8 * SECOND_NS)
    return cluster


def client_of_g1(cluster: TicketCluster) -> str:
    return next(name for name, each in cluster.started_at.items() if each == "g1")


def where_it_goes_on(cluster: TicketCluster, name: str) -> str | None:
    """The gateway at which a client has traffic both ways on the connection that it had."""
    client, since_ns = cluster.clients[name], cluster.clock.now_ns
    cluster.run_for(SECOND_NS)
    is_served = min(client.received_ns, client.heard_ns) > since_ns
    is_old = cluster.connections == len(cluster.clients)
    return cluster.gateway_of(client).name if is_served and is_old else None


@pytest.mark.parametrize("renewed", [("g2", "g3"), ("g1",), ("g1", "g2", "g3")])
def test_client_goes_on_after_gateways_got_new_identities(
    cluster: TicketCluster, renewed: tuple[str, ...]
) -> None:
    orphan = client_of_g1(cluster)
    for name in renewed:
        restart(cluster, name, cluster.authority.enrol(name, issued_s=START_S))
        cluster.run_for(5 * SECOND_NS)
    cluster.run_for(_RENEWED_WITHIN_NS)
    cluster.hosts["g1"].power_off()
    cluster.run_for(4 * SECOND_NS)
    assert where_it_goes_on(cluster, orphan) in ("g2", "g3")


def test_revoked_gateway_takes_nobody_by_a_ticket(cluster: TicketCluster) -> None:
    orphan, authority = client_of_g1(cluster), cluster.authority
    authority.trust = revoke(authority.trust, authority.key, names=("g2",), now_s=START_S)
    # The client has a ticket that it could open.
    for name in ("g2", "g3"):
        install_trust_list(cluster, name)
    cluster.run_for(SECOND_NS)
    cluster.hosts["g1"].power_off()
    cluster.run_for(4 * SECOND_NS)
    assert where_it_goes_on(cluster, orphan) == "g3"


def take_back(cluster: TicketCluster, name: str, *, told: str) -> None:
    """One gateway gets the list by which another one is revoked."""
    authority = cluster.authority
    authority.trust = revoke(authority.trust, authority.key, names=(name,), now_s=START_S)
    install_trust_list(cluster, told)


def keep_in_the_dark(cluster: TicketCluster, name: str) -> None:
    """A gateway hears nothing of the others, as if it ignored them. Clients and IKE daemons reach it."""
    Faults(cluster).filter_mesh(name)


@pytest.mark.parametrize("has_ticket", [False, True], ids=["could open it", "was brought it"])
def test_revoked_gateway_that_does_not_hear_of_it_takes_nobody(
    cluster: TicketCluster, has_ticket: bool
) -> None:
    orphan = client_of_g1(cluster)
    keep_in_the_dark(cluster, "g2")
    if has_ticket:
        cluster.run_for(8 * SECOND_NS)
        assert "g2" in cluster.records()[orphan]
    take_back(cluster, "g2", told="g3")
    cluster.run_for(_RENEWED_WITHIN_NS)
    # The client hears the revoked one alone at first.
    cuts = Faults(cluster).cut_clients("g3", [orphan])
    cluster.hosts["g1"].power_off()
    cluster.run_for(6 * SECOND_NS)
    assert cluster.gateway_of(cluster.clients[orphan]).name == "g1"
    Faults(cluster).repair(cuts)
    cluster.run_for(22 * SECOND_NS)
    assert where_it_goes_on(cluster, orphan) == "g3"


def test_revoked_gateway_takes_nobody_whose_own_died_before_it_heard_of_that(cluster: TicketCluster) -> None:
    orphan = client_of_g1(cluster)
    Faults(cluster).cut_clients("g3", [orphan])
    cluster.hosts["g1"].power_off()
    take_back(cluster, "g2", told="g3")
    cluster.run_for(10 * SECOND_NS)
    assert cluster.gateway_of(cluster.clients[orphan]).name == "g1"


def test_client_that_slept_through_a_revocation_gets_a_new_ike_sa_when_it_wakes(
    cluster: TicketCluster,
) -> None:
    name = client_of_g1(cluster)
    session, faults = cluster.clients[name].session, Faults(cluster)
    before = session.state.ike_sa.spis
    cuts = faults.partition([name], cluster.hosts)
    take_back(cluster, "g2", told="g1")
    cluster.run_for(20 * SECOND_NS)
    daemon = cluster.hosts["g1"].ike_daemon
    assert daemon is not None
    assert all(known.session.rekeying_since_ns is None for known in daemon)
    faults.repair(cuts)
    cluster.run_for(45 * SECOND_NS)
    assert session.state.ike_sa.spis != before
    assert where_it_goes_on(cluster, name) == "g1"


def test_no_ike_sa_is_replaced_because_a_gateway_began_anew(cluster: TicketCluster) -> None:
    session = cluster.clients[client_of_g1(cluster)].session
    before = session.state.ike_sa.spis
    restart(cluster, "g2")
    cluster.run_for(5 * SECOND_NS)
    assert session.state.ike_sa.spis == before


def test_nobody_takes_the_clients_of_a_revoked_gateway_by_their_tickets(cluster: TicketCluster) -> None:
    """Whoever revoked it may not trust what it wrote."""
    orphan, authority = client_of_g1(cluster), cluster.authority
    authority.trust = revoke(authority.trust, authority.key, names=("g1",), now_s=START_S)
    install_trust_list(cluster, "g2")
    cluster.run_for(SECOND_NS)
    cluster.hosts["g1"].power_off()
    cluster.run_for(20 * SECOND_NS)
    assert cluster.gateway_of(cluster.clients[orphan]).name == "g1"
    assert set(cluster.records()[orphan]) == set()
