"""Which inputs the driver may hold back."""

from itertools import pairwise

import pytest

from gossipsa.core.gateway import Gateway
from gossipsa.core.model.inputs import ClientChanged, IkeReceived
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings


@pytest.fixture
def waiting(monkeypatch):
    """A pair with one client, and the verdict on each IKE message and report from now on."""
    settings = ClusterSettings(
        gateways=2,
        clients=1,
        is_watched=False,
        peer_check_interval_ns=SECOND_NS,
        packet_interval_ns=600 * SECOND_NS,
    )
    handle_all, verdicts, held = Gateway.handle_all, [], []

    def judged(core, events, *, now_ns):
        events = list(events)
        for event in events:
            if isinstance(event, IkeReceived | ClientChanged):
                verdicts.append((event, core.can_wait(event, held)))
                assert isinstance(event, IkeReceived) or not core.can_wait(event, ())
                held[:] = [event] * (verdicts[-1][1] and isinstance(event, IkeReceived))
            else:
                assert not core.can_wait(event, held)
        return handle_all(core, events, now_ns=now_ns)

    monkeypatch.setattr(Gateway, "handle_all", judged)
    cluster = Cluster(settings, seed=1)
    cluster.start()
    cluster.run_for(6 * SECOND_NS)
    verdicts.clear()
    return cluster, verdicts


def test_a_check_and_its_message_id_can_wait(waiting):
    cluster, verdicts = waiting
    cluster.run_for(3 * SECOND_NS)
    assert {(type(event), can_wait) for event, can_wait in verdicts} == {
        (IkeReceived, True),
        (ClientChanged, True),
    }


@pytest.mark.parametrize("change", ["child", "ike", "address"])
def test_a_new_key_or_address_cannot_wait(waiting, change):
    cluster, verdicts = waiting
    (name,), faults = cluster.clients, Faults(cluster)
    cluster.run_for(2 * SECOND_NS)
    faults.roam(name) if change == "address" else faults.rekey(name, ike=change == "ike")
    cluster.run_for(3 * SECOND_NS)
    reports = [(event.state, can_wait) for event, can_wait in verdicts if isinstance(event, ClientChanged)]
    news = [can_wait for (old, _), (new, can_wait) in pairwise(reports) if _keys(old) != _keys(new)]
    assert news
    assert not any(news)


def _keys(state):
    return state.children, state.ike_sa.spis, state.ike_sa.remote
