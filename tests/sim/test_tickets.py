"""Clients that hold their own state, where no gateway has any of it that lives."""

import dataclasses

import pytest

from gossipsa.core.model.settings import ReplicationSettings
from sim.campaigns.standard import run_schedule
from sim.checkers import Patience, watch
from sim.checkers.ike_answers import QuestionsAreAnswered
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.injector import Faults
from sim.mutations.mutation import Mutation, search
from sim.tickets.campaign import draw_ticket_schedule
from sim.tickets.cluster import TicketCluster
from sim.tickets.planted_bugs import PLANTED_BUGS
from sim.world.cluster import ClusterSettings

SETTINGS = ClusterSettings(gateways=3, clients=3, replication=ReplicationSettings(replicas=0))


def started(settings: ClusterSettings, *, seed: int = 1) -> TicketCluster:
    """All checkers look on, and all clients have tickets."""
    cluster = TicketCluster(settings, seed=seed)
    watch(cluster, Patience())
    cluster.start()
    cluster.run_for(8 * SECOND_NS)
    return cluster


def connected_to(cluster: TicketCluster, gateway: str) -> str:
    """A client."""
    return next(name for name, each in cluster.started_at.items() if each == gateway)


def goes_on(cluster: TicketCluster, name: str) -> bool:
    """True if a client has traffic both ways, on the connection that it had, and at a gateway that lives."""
    client = cluster.clients[name]
    since_ns = cluster.clock.now_ns
    cluster.run_for(SECOND_NS)
    is_served = min(client.received_ns, client.heard_ns) > since_ns
    return is_served and cluster.gateway_of(client).is_up and cluster.connections == len(cluster.clients)


@pytest.mark.parametrize("seed", range(3))
def test_client_of_a_dead_gateway_goes_on_elsewhere(seed: int) -> None:
    cluster = started(SETTINGS, seed=seed)
    orphan = connected_to(cluster, "g1")
    assert set(cluster.records()[orphan]) == {"g1"}
    cluster.hosts["g1"].power_off()
    cluster.run_for(2 * SECOND_NS)
    assert goes_on(cluster, orphan)


def test_client_goes_on_though_all_copies_died_with_its_gateway() -> None:
    cluster = started(dataclasses.replace(SETTINGS, gateways=5, replication=ReplicationSettings(replicas=1)))
    orphan = connected_to(cluster, "g1")
    records = {name for name, entry in cluster.records()[orphan].items() if entry.role == "replica"}
    assert len(records) == 1
    for name in ("g1", *records):
        cluster.hosts[name].power_off()
    cluster.run_for(10 * SECOND_NS)
    assert goes_on(cluster, orphan)


def test_client_that_slept_through_it_all_goes_on_when_it_wakes() -> None:
    cluster = started(SETTINGS)
    orphan = connected_to(cluster, "g1")
    faults = Faults(cluster)
    cuts = faults.partition([orphan], cluster.hosts)
    cluster.run_for(SECOND_NS)
    cluster.hosts["g1"].power_off()
    cluster.run_for(100 * SECOND_NS)
    faults.repair(cuts)
    cluster.run_for(22 * SECOND_NS)
    assert goes_on(cluster, orphan)


def test_client_that_changed_its_network_meanwhile_goes_on() -> None:
    cluster = started(SETTINGS)
    orphan = connected_to(cluster, "g1")
    cluster.hosts["g1"].power_off()
    cluster.roam(orphan)
    cluster.run_for(4 * SECOND_NS)
    assert goes_on(cluster, orphan)


def test_ticket_older_than_the_last_rekey_of_a_child_sa_is_good() -> None:
    cluster = started(SETTINGS)
    orphan = connected_to(cluster, "g1")
    client = cluster.clients[orphan]
    before = client.session.state.children
    client.session.rekey_child(before[0].outbound_spi)
    while client.session.state.children == before:
        cluster.run_for(MILLISECOND_NS)
    cluster.run_for(10 * MILLISECOND_NS)
    cluster.hosts["g1"].power_off()
    cluster.run_for(4 * SECOND_NS)
    assert goes_on(cluster, orphan)


def test_client_goes_on_though_its_gateway_asked_it_much_since_the_ticket() -> None:
    cluster = started(SETTINGS)
    orphan = connected_to(cluster, "g1")
    client = cluster.clients[orphan]
    daemon = cluster.hosts["g1"].ike_daemon
    assert daemon is not None
    known = daemon.find_by_ike_sas(client.session.state)
    assert known is not None
    for _ in range(4):
        known.session.check_peer()
        cluster.run_for(100 * MILLISECOND_NS)
    cluster.hosts["g1"].power_off()
    cluster.run_for(3 * SECOND_NS)
    assert goes_on(cluster, orphan)


def test_ticket_older_than_the_last_rekey_of_the_ike_sa_moves_nobody() -> None:
    cluster = started(SETTINGS)
    orphan = connected_to(cluster, "g1")
    client = cluster.clients[orphan]
    before = client.session.state.ike_sa.spis
    client.session.rekey_ike()
    while client.session.state.ike_sa.spis == before:
        cluster.run_for(MILLISECOND_NS)
    cluster.hosts["g1"].power_off()
    cluster.run_for(20 * SECOND_NS)
    assert cluster.gateway_of(client).name == "g1"


def test_client_whose_gateway_was_rebooted_in_no_time_goes_on_elsewhere() -> None:
    cluster = started(SETTINGS)
    # It asks the gateway that does not know it for a minute.
    cluster.watchers = [each for each in cluster.watchers if not isinstance(each, QuestionsAreAnswered)]
    orphan = connected_to(cluster, "g1")
    cluster.hosts["g1"].power_off()
    cluster.run_for(100 * MILLISECOND_NS)
    cluster.hosts["g1"].power_on()
    cluster.run_for(90 * SECOND_NS)
    assert goes_on(cluster, orphan)


def test_client_goes_on_though_its_gateway_was_cut_off_from_the_mesh_for_long_before_it_died() -> None:
    cluster = started(SETTINGS)
    orphan = connected_to(cluster, "g1")
    Faults(cluster).filter_mesh("g1")
    cluster.run_for(70 * SECOND_NS)
    cluster.hosts["g1"].power_off()
    cluster.run_for(25 * SECOND_NS)
    assert goes_on(cluster, orphan)


def test_gateway_without_copies_can_be_emptied() -> None:
    cluster = started(SETTINGS)
    client = connected_to(cluster, "g1")
    faults = Faults(cluster)
    faults.drain("g1")
    cluster.run_for(10 * SECOND_NS)
    assert goes_on(cluster, client)
    assert cluster.gateway_of(cluster.clients[client]).name != "g1"
    faults.undrain("g1")
    cluster.run_for(10 * SECOND_NS)
    assert [entry.role for entry in cluster.records()[client].values()] == ["owner"]


@pytest.mark.parametrize("seed", range(2, 4))
def test_all_promises_are_kept_where_only_clients_hold_their_state(seed: int) -> None:
    outcome = run_schedule(draw_ticket_schedule(seed), seed)
    assert isinstance(outcome.cluster, TicketCluster)
    assert outcome.violation is None


@pytest.mark.parametrize("bug", [pytest.param(each, id=each.name) for each in PLANTED_BUGS])
def test_planted_bug_is_found(bug: Mutation) -> None:
    finding = search(bug, seeds_max=4)
    assert finding.checker == bug.checker, finding.violation
