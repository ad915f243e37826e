"""Clients of a service address that answer the new holder as built-in clients do."""

import pytest

from gossipsa.core.model.settings import TakeoverSettings
from sim.addresses.service_cluster import ServiceCluster
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import ClusterSettings
from sim.world.habits import Quirk

pytestmark = pytest.mark.usefixtures("standby")

_ANDROID_GIVES_UP_NS = 15 * SECOND_NS


@pytest.mark.parametrize("roams_after_ms", [None, 0, 300, 1500])
@pytest.mark.parametrize("quirk", [Quirk.BUSY_ROAMING, Quirk.NO_COOKIE])
@pytest.mark.installs_singly
def test_client_survives_a_failover(quirk: Quirk, roams_after_ms: int | None, standby: str) -> None:
    settings = ClusterSettings(
        gateways=2,
        clients=1,
        quiet=1.0,
        packet_interval_ns=SECOND_NS // 2,
        takeover=TakeoverSettings(),
        quirks=(("c1", quirk),),
    )
    cluster = ServiceCluster(settings, seed=1)
    faults = Faults(cluster)
    cluster.start()
    cluster.run_for(8 * SECOND_NS)
    client = cluster.clients["c1"]
    client.refuses = False  # It ignores the path test.
    session = client.session

    faults.crash_host(cluster.gateway_of(client).name)
    if roams_after_ms is not None:
        cluster.run_for(roams_after_ms * MILLISECOND_NS)
        faults.roam("c1")
    cluster.run_for(_ANDROID_GIVES_UP_NS)

    assert client.session is session
    if roams_after_ms is None:
        assert cluster.paths.forwarded == (standby == "armed")
    assert cluster.clock.now_ns - client.received_ns < SECOND_NS
    assert (cluster.trace.counts["client-moved"], cluster.trace.counts["client-refused"]) == (1, 0)
