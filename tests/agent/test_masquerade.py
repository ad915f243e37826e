"""Real cores, and clients behind NATs that give them another address towards every gateway."""

from sim.checkers import NoSendingBeforeAnswer, NumbersAreUsedOnce, Patience
from sim.engine.virtual_clock import SECOND_NS
from sim.world.cluster import ClusterSettings
from sim.world.masquerade import MasqueradedCluster

SETTINGS = ClusterSettings(gateways=3, clients=3)
PATIENCE_NS = 3 * SECOND_NS
"""Clients without a NAT are served again after 1 to 2 s."""


def after_a_death(*, has_agents: bool, has_liar: bool = False) -> set[str]:
    """Returns the clients that are served though their gateway died."""
    cluster = MasqueradedCluster(SETTINGS, seed=3, has_agents=has_agents)
    for checker in (NumbersAreUsedOnce, NoSendingBeforeAnswer):
        cluster.watchers.append(checker(cluster, Patience()))
    cluster.start()
    cluster.run_for(8 * SECOND_NS)
    orphans = {name for name, gateway in cluster.started_at.items() if gateway == "g1"}
    assert orphans
    for name in orphans if has_liar else ():
        for _ in range(20):
            cluster.lie(name)
    # Doors are open for longer than a NAT remembers.
    cluster.run_for(50 * SECOND_NS)
    for name in orphans if has_liar else ():
        cluster.lie(name)
    cluster.hosts["g1"].power_off()
    cluster.run_for(PATIENCE_NS)
    since_ns = cluster.clock.now_ns
    cluster.run_for(SECOND_NS)
    return {
        name
        for name in orphans
        if min(cluster.clients[name].received_ns, cluster.clients[name].heard_ns) > since_ns
    }


def test_clients_that_keep_doors_open_go_on() -> None:
    assert after_a_death(has_agents=True)


def test_clients_without_doors_are_cut_off() -> None:
    assert not after_a_death(has_agents=False)


def test_who_knocks_in_the_name_of_clients_holds_nobody_up() -> None:
    assert after_a_death(has_agents=True, has_liar=True)
