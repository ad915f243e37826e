"""Scenarios in which a daemon or the mesh link fails on a running host. No client may move."""

from functools import partial

from gossipsa.core.model.settings import TakeoverSettings
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.scenarios.scenario import Scenario, Stage
from sim.world.cluster import ClusterSettings


def _gossipsa_killed(stage: Stage) -> None:
    """Kill and restart one gossipsa, then another, then the first again, with random downtimes."""
    first, second = stage.gateways()[:2]
    for start_s, victim in ((0.5, first), (12.0, second), (22.0, first)):
        away_s = stage.random.choice((0.3, 2.0, 6.0))
        stage.after(start_s, partial(stage.faults.kill_gossipsa, victim))
        stage.after(start_s + away_s, partial(stage.faults.start_gossipsa, victim))


def _gossipsa_stalled(stage: Stage) -> None:
    """Stall each gossipsa in turn, while its host keeps running."""
    for index, name in enumerate(stage.gateways()):
        stall_ns = stage.random.choice((150, 800, 4_000)) * MILLISECOND_NS
        stage.after(index * 6, partial(stage.faults.pause_gossipsa, name, stall_ns))


def _gossipsa_left(stage: Stage) -> None:
    """Stop one gossipsa cleanly, and restart it after the copies of its records have expired."""
    victim = stage.gateways()[0]
    stage.after(1, lambda: stage.faults.leave(victim, 20 * SECOND_NS))


def _mesh_filtered(stage: Stage) -> None:
    """A firewall rule cuts one gateway from the mesh for a while."""
    victim = stage.gateways()[0]

    def filter_mesh() -> None:
        cuts = stage.faults.filter_mesh(victim)
        stage.cluster.clock.after(
            stage.random.randrange(3_000, 12_000) * MILLISECOND_NS, lambda: stage.faults.repair(cuts)
        )

    stage.after(1, filter_mesh)


def _ike_daemon_killed(stage: Stage) -> None:
    """The IKE daemon dies and is started again. The kernel forwards all the while."""
    victim = stage.gateways()[0]
    stage.after(1, lambda: stage.faults.kill_ike_daemon(victim))
    stage.after(1 + stage.random.choice((0.5, 3.0)), lambda: stage.faults.start_ike_daemon(victim))


GOSSIPSA_KILLED = Scenario(
    name="gossipsa_killed",
    summary="only gossipsa dies, and restarts: no client moves",
    script=_gossipsa_killed,
    duration_s=42,
)

GOSSIPSA_STALLED = Scenario(
    name="gossipsa_stalled",
    summary="gossipsa stalls for up to four seconds: no client moves",
    script=_gossipsa_stalled,
    duration_s=38,
)

GOSSIPSA_LEFT = Scenario(
    name="gossipsa_left",
    summary="gossipsa is stopped cleanly until the copies of its records expire: no client moves",
    script=_gossipsa_left,
    duration_s=36,
    cluster=ClusterSettings(takeover=TakeoverSettings(hold_ns=2 * SECOND_NS, rekey_delay_ns=2 * SECOND_NS)),
)

MESH_FILTERED = Scenario(
    name="mesh_filtered",
    summary="a firewall drops the mesh port at one gateway: no client moves",
    script=_mesh_filtered,
    duration_s=28,
)

IKE_DAEMON_KILLED = Scenario(
    name="ike_daemon_killed",
    summary="only the IKE daemon dies, and restarts: no client moves or loses traffic",
    script=_ike_daemon_killed,
    duration_s=24,
)
