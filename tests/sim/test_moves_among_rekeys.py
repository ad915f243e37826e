"""Clients rekey whenever they like, also while they are being moved by plan."""

from dataclasses import replace

import pytest

from gossipsa.core.model.settings import TakeoverSettings
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.scenarios import SCENARIOS
from sim.scenarios.scenario import run
from sim.world.client import Client
from sim.world.cluster import Cluster, ClusterSettings

pytestmark = pytest.mark.usefixtures("standby")


def moved(cluster: Cluster) -> list[Client]:
    return [
        client
        for name, client in cluster.clients.items()
        if cluster.gateway_of(client).name != cluster.started_at[name]
    ]


def drain_among_rekeys(seed: int, *, installs_at_once_max: int) -> Cluster:
    """A gateway is emptied while its clients rekey several times a second."""
    settings = TakeoverSettings(
        hold_retry_ns=4 * SECOND_NS, rekey_delay_ns=2 * SECOND_NS, installs_at_once_max=installs_at_once_max
    )
    cluster = ClusterSettings(clients=24, rekey_interval_ns=400 * MILLISECOND_NS, takeover=settings)
    outcome = run(replace(SCENARIOS["drain"], cluster=cluster, duration_s=4), seed)
    assert outcome.violation is None, outcome.violation
    return outcome.cluster


def test_client_that_rekeys_while_its_target_is_busy_with_others_is_moved() -> None:
    """Its numbers had been chosen for the keys that it had: the target ended with a KeyError."""
    assert moved(drain_among_rekeys(0, installs_at_once_max=1))


def test_client_that_rekeys_while_it_is_told_to_move_finds_its_new_keys_at_the_target() -> None:
    cluster = drain_among_rekeys(3, installs_at_once_max=64)
    notes = [note.text.split()[0] for note in cluster.trace.notes]
    assert moved(cluster)
    assert "handover-caught-up" not in notes
    assert "handover-out-of-step" not in notes
    for client in moved(cluster):
        newest = client.session.state.children[-1]
        assert newest.outbound_spi in {sa.id.spi for sa in cluster.gateway_of(client).kernel.sas()}
