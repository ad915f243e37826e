"""Which clients are told to reconnect (RFC 5685), and which must never be."""

import errno

import pytest

from gossipsa.backends.memory.sad import Operation
from gossipsa.core.model.inputs import DrainRequested
from gossipsa.core.model.settings import TakeoverSettings
from sim.addresses.service_cluster import ServiceCluster
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.injector import Faults
from sim.judge.fates import Fate, find_fates
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.habits import Quirk

pytestmark = pytest.mark.usefixtures("standby")


def started(*quirks, gateways=2, method=Cluster):
    settings = ClusterSettings(
        gateways=gateways,
        clients=0,
        takeover=TakeoverSettings(),
        is_watched=False,
        quirks=tuple(("c1", each) for each in quirks),
    )
    cluster = method(settings, seed=1)
    cluster.start()
    cluster.run_for(4 * SECOND_NS)
    cluster.connect("c1", 1, cluster.hosts["g1"])
    cluster.run_for(2 * SECOND_NS)
    return cluster


def fate(cluster, *, after_s):
    cluster.run_for(after_s * SECOND_NS)
    assert len(cluster.told_to_reconnect) <= 1
    return find_fates(cluster)["c1"], cluster.gateway_of(cluster.clients["c1"]).name


@pytest.mark.parametrize(
    ("quirks", "reconnect", "expected"),
    [
        ((Quirk.NO_MOBIKE,), True, (Fate.LOST_SESSION, "g2")),
        ((Quirk.NO_MOBIKE,), False, (Fate.SERVED, "g1")),
        ((Quirk.NO_MOBIKE, Quirk.NO_RECONNECT), True, (Fate.SERVED, "g1")),
        ((), True, (Fate.SERVED, "g2")),
    ],
)
def test_drain_reconnects_only_unmovable_clients_and_only_on_request(quirks, reconnect, expected):
    cluster = started(*quirks)
    cluster.hosts["g1"].process.feed(DrainRequested(draining=True, reconnect=reconnect))
    assert fate(cluster, after_s=6) == expected
    assert cluster.hosts["g1"].process.status().owned == (expected[1] == "g1")


def test_request_ends_with_its_drain():
    cluster = started(Quirk.NO_MOBIKE)
    for draining, reconnect in ((True, True), (False, False), (True, False)):
        cluster.hosts["g1"].process.feed(DrainRequested(draining=draining, reconnect=reconnect))
    assert fate(cluster, after_s=6) == (Fate.SERVED, "g1")


@pytest.mark.parametrize(("gateways", "down_ms"), [(2, 200), (2, 3_000), (2, 20_000), (3, 3_000)])
def test_client_that_no_standby_can_move_returns_to_its_rebooted_gateway(gateways, down_ms):
    cluster = started(Quirk.NO_MOBIKE, gateways=gateways)
    cluster.hosts["g1"].power_off()
    cluster.run_for(down_ms * MILLISECOND_NS)
    assert not cluster.told_to_reconnect
    cluster.hosts["g1"].power_on()
    # After the shortest reboot, the gateway takes the client back before it is told to reconnect.
    assert fate(cluster, after_s=25) == (Fate.SERVED if down_ms == 200 else Fate.LOST_SESSION, "g1")


@pytest.mark.parametrize(("refusals", "expected"), [(3, Fate.SERVED), (1_000, Fate.LOST_SESSION)])
def test_holder_of_an_address_gives_up_only_after_lasting_failures(refusals, expected, standby):
    cluster = started(method=ServiceCluster)
    Faults(cluster).refuse("g2", Operation.BLOCK_OUTBOUND, errno.ENOMEM, refusals)
    cluster.hosts["g1"].power_off()
    # An armed client has traffic meanwhile, so its import is retried for longer.
    assert fate(cluster, after_s=80 if standby == "armed" else 20) == (expected, "g2")


def test_client_that_is_served_behind_a_partition_is_left_alone(standby):
    cluster = started(gateways=3)
    faults = Faults(cluster)
    for name in ("g2", "g3"):
        faults.refuse(name, Operation.BLOCK_OUTBOUND, errno.ENOMEM, 1_000)
    faults.partition(["g1"], ["g2", "g3"])
    if standby == "armed":
        # A burst needs no block, so the client leaves g1 before the refusals show.
        cluster.run_for(5 * SECOND_NS)
        assert cluster.gateway_of(cluster.clients["c1"]).name != "g1"
        assert not cluster.told_to_reconnect
        assert fate(cluster, after_s=50)[0] is Fate.LOST_SESSION
    else:
        assert fate(cluster, after_s=40) == (Fate.SERVED, "g1")
    assert any(note.text.startswith("client-held") for note in cluster.trace.notes)
