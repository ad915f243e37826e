"""A ticket helps soon, also after a quick reboot and just after another failover."""

import pytest

from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.judge.fates import Fate
from sim.judge.play import play
from tests.sim.test_tickets import SETTINGS, connected_to, goes_on, started


@pytest.mark.parametrize("at_ms", [500, 4_000])
def test_owner_and_replica_reboot_together(at_ms):
    outcome = play(f"g3 c3; 0 tickets 1; {at_ms} crash g1 +3000; {at_ms} crash g2 +3000")
    assert not outcome.problem
    assert set(outcome.fates.values()) == {Fate.SERVED}


@pytest.mark.parametrize("after_ms", [0, 150])
def test_new_owner_dies_before_it_has_issued_a_ticket(after_ms):
    cluster = started(SETTINGS)
    name = connected_to(cluster, "g1")
    client = cluster.clients[name]
    cluster.hosts["g1"].power_off()
    for _ in range(100):
        cluster.run_for(50 * MILLISECOND_NS)
        if cluster.gateway_of(client).is_up:
            break
    cluster.run_for(after_ms * MILLISECOND_NS)
    assert cluster.gateway_of(client).is_up
    cluster.gateway_of(client).power_off()
    cluster.disturbed_ns = cluster.clock.now_ns
    cluster.run_for(10 * SECOND_NS)
    assert goes_on(cluster, name)
