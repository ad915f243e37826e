"""The newest owner's route wins over every route that a dead gateway announced."""

import pytest

from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings

pytestmark = pytest.mark.usefixtures("standby")

CLIENT = "c1"


def _start() -> tuple[Cluster, Faults]:
    cluster = Cluster(ClusterSettings(gateways=3, clients=1, sites=1.0), seed=1)
    cluster.start()
    cluster.run_for(5 * SECOND_NS)
    return cluster, Faults(cluster)


def _owner(cluster: Cluster) -> str:
    return cluster.gateway_of(cluster.clients[CLIENT]).name


def _generation(cluster: Cluster) -> int:
    (generation,) = cluster.hosts[_owner(cluster)].kernel.route_generations().values()
    return generation


def _crash_owner(cluster: Cluster, faults: Faults) -> None:
    before = _generation(cluster)
    faults.crash_host(_owner(cluster))
    cluster.run_for(5 * SECOND_NS)
    assert _generation(cluster) > before


def test_generation_rises_with_each_failover() -> None:
    cluster, faults = _start()
    _crash_owner(cluster, faults)
    _crash_owner(cluster, faults)


@pytest.mark.parametrize("at_owner", [True, False], ids=["at its owner", "at another gateway"])
def test_site_that_reconnects_wins_over_its_dead_gateway(at_owner: bool) -> None:
    cluster, faults = _start()
    dead = _generation(cluster)
    _crash_owner(cluster, faults)
    (other,) = {"g2", "g3"} - {_owner(cluster)}
    faults.reconnect(CLIENT, _owner(cluster) if at_owner else other)
    cluster.run_for(15 * SECOND_NS)
    assert _generation(cluster) > dead
    _crash_owner(cluster, faults)
