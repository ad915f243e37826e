"""Which inputs the driver may hold back."""

import pytest

from gossipsa.core.gateway import Gateway
from gossipsa.core.model.inputs import IkeReceived
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings


@pytest.fixture
def waiting(monkeypatch):
    """A pair with one client, and the verdict on each input from now on."""
    settings = ClusterSettings(
        gateways=2,
        clients=1,
        is_watched=False,
        peer_check_interval_ns=SECOND_NS,
        packet_interval_ns=600 * SECOND_NS,
    )
    handle_all, verdicts = Gateway.handle_all, []

    def judged(core, events, *, now_ns):
        events = list(events)
        verdicts.extend((event, core.can_wait(event)) for event in events)
        return handle_all(core, events, now_ns=now_ns)

    monkeypatch.setattr(Gateway, "handle_all", judged)
    cluster = Cluster(settings, seed=1)
    cluster.start()
    cluster.run_for(6 * SECOND_NS)
    verdicts.clear()
    return cluster, verdicts


def test_only_a_check_can_wait(waiting):
    cluster, verdicts = waiting
    cluster.run_for(3 * SECOND_NS)
    assert {type(event) for event, can_wait in verdicts if can_wait} == {IkeReceived}
    assert all(can_wait for event, can_wait in verdicts if isinstance(event, IkeReceived))


@pytest.mark.parametrize("change", ["child", "ike", "address"])
def test_the_requests_of_a_rekey_or_a_new_address_cannot_wait(waiting, change):
    cluster, verdicts = waiting
    (name,), faults = cluster.clients, Faults(cluster)
    faults.roam(name) if change == "address" else faults.rekey(name, ike=change == "ike")
    cluster.run_for(SECOND_NS)
    urgent = [event for event, can_wait in verdicts if isinstance(event, IkeReceived) and not can_wait]
    assert len(urgent) >= (2 if change == "child" else 1), "a CHILD_SA's Delete is INFORMATIONAL too"
