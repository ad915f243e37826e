"""Scenarios with switchovers. No client may be lost, whichever gateway dies in the middle."""

from gossipsa.core.model.settings import TakeoverSettings
from sim.checkers import Patience
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.scenarios.scenario import Scenario, Stage
from sim.world.cluster import ClusterSettings
from sim.world.network import CLIENT_TRAFFIC, Cut, Weather

_MANY = ClusterSettings(clients=16)


def _drain(stage: Stage) -> None:
    """Drain a gateway, power it off, and boot it again."""
    faults, victim = stage.faults, stage.gateways()[0]
    stage.after(stage.random.uniform(0, 2), lambda: faults.drain(victim))
    stage.after(12, lambda: faults.crash_host(victim))
    stage.after(16, lambda: faults.restart_host(victim))


def _undrain(stage: Stage) -> None:
    """Cancel a drain in the middle, then drain and undrain again."""
    faults, victim = stage.faults, stage.gateways()[0]
    begin = stage.random.uniform(0, 2)
    stage.after(begin, lambda: faults.drain(victim))
    stage.after(begin + stage.random.uniform(0.02, 0.3), lambda: faults.undrain(victim))
    stage.after(10, lambda: faults.drain(victim))
    stage.after(18, lambda: faults.undrain(victim))


def _target_dies(stage: Stage) -> None:
    """Crash a gateway while it receives the clients of a drain."""
    faults = stage.faults
    victim, target = stage.gateways()[:2]
    stage.after(1, lambda: faults.drain(victim))
    stage.after(1 + stage.random.uniform(0.002, 0.1), lambda: faults.crash_host(target))
    stage.after(18, lambda: faults.undrain(victim))
    stage.after(18, faults.heal)


def _owner_dies(stage: Stage) -> None:
    """Crash the draining gateway before the drain has finished."""
    faults, victim = stage.faults, stage.gateways()[0]
    stage.after(1, lambda: faults.drain(victim))
    stage.after(1 + stage.random.uniform(0.002, 0.1), lambda: faults.crash_host(victim))
    stage.after(16, faults.heal)


def _owner_restarts(stage: Stage) -> None:
    """Kill only the draining gateway's gossipsa, which resumes the drain after its restart."""
    faults, victim = stage.faults, stage.gateways()[0]
    killed = 1 + stage.random.uniform(0.002, 0.1)
    stage.after(1, lambda: faults.drain(victim))
    stage.after(killed, lambda: faults.kill_gossipsa(victim))
    stage.after(killed + stage.random.choice((0.3, 2.0)), lambda: faults.start_gossipsa(victim))
    stage.after(14, faults.heal)


def _lossy(stage: Stage) -> None:
    _drain(stage)
    stage.after(20, stage.faults.heal)


def _cut(stage: Stage) -> None:
    """Cut the mesh between the draining gateway and the targets, while both reach the clients."""
    faults, victim = stage.faults, stage.gateways()[0]

    def cut() -> None:
        cuts = faults.filter_mesh(victim)
        stage.cluster.clock.after(
            stage.random.randrange(1_000, 8_000) * MILLISECOND_NS, lambda: faults.repair(cuts)
        )

    stage.after(1, lambda: faults.drain(victim))
    stage.after(1 + stage.random.uniform(0.002, 0.1), cut)
    stage.after(20, lambda: faults.undrain(victim))


def _unreachable(stage: Stage) -> None:
    """Cut the path from the clients to the targets of a drain, in some seeds in both directions."""
    faults = stage.faults
    victim, *others = stage.gateways()
    cuts: list[Cut] = []

    def lose() -> None:
        clients = [name for name, at in stage.cluster.started_at.items() if at == victim]
        if stage.random.random() < 0.5:
            cuts.extend(faults.partition_one_way(clients, others, CLIENT_TRAFFIC))
        else:
            for other in others:
                cuts.extend(faults.cut_clients(other, clients))

    stage.after(0.5, lose)
    stage.after(1, lambda: faults.drain(victim))
    stage.after(1 + stage.random.uniform(18, 22), lambda: faults.repair(cuts))


def _ike_daemon_missing(stage: Stage) -> None:
    """Kill the IKE daemon, and restart it during or after the move of its clients."""
    faults, victim = stage.faults, stage.gateways()[0]
    missing_s = 1 + stage.cluster.settings.takeover.ike_daemon_absence_ns / SECOND_NS
    away_s = stage.random.choice((stage.random.uniform(0.01, 0.1), 8.0))
    stage.after(1, lambda: faults.kill_ike_daemon(victim))
    stage.after(missing_s + away_s, lambda: faults.start_ike_daemon(victim))


def _return(stage: Stage) -> None:
    """Crash and reboot a gateway, which gets its clients back by failback."""
    faults, victim = stage.faults, stage.gateways()[0]
    stage.after(1, lambda: faults.crash_host(victim))
    stage.after(8, lambda: faults.restart_host(victim))


DRAIN = Scenario(
    name="drain",
    summary="a gateway is drained while clients send and rekey, then powered off",
    script=_drain,
    duration_s=28,
    cluster=ClusterSettings(clients=16, rekey_interval_ns=7 * SECOND_NS),
    patience=Patience(served_again_ns=2 * SECOND_NS),
)

UNDRAIN = Scenario(
    name="undrain",
    summary="a drain is cancelled in the middle, started again, and ended",
    script=_undrain,
    duration_s=30,
    cluster=_MANY,
    patience=Patience(served_again_ns=2 * SECOND_NS),
)

DRAIN_TARGET_DIES = Scenario(
    name="drain_target_dies",
    summary="a gateway dies while it receives the clients of a drain",
    script=_target_dies,
    duration_s=36,
    cluster=_MANY,
    patience=Patience(served_again_ns=6 * SECOND_NS, settled_ns=12 * SECOND_NS),
)

DRAIN_OWNER_DIES = Scenario(
    name="drain_owner_dies",
    summary="a gateway dies while it is being drained",
    script=_owner_dies,
    duration_s=32,
    cluster=_MANY,
    patience=Patience(settled_ns=12 * SECOND_NS),
)

DRAIN_OWNER_RESTARTS = Scenario(
    name="drain_owner_restarts",
    summary="gossipsa dies and restarts on a gateway that is being drained",
    script=_owner_restarts,
    duration_s=30,
    cluster=_MANY,
    patience=Patience(settled_ns=12 * SECOND_NS),
)

LOSSY_DRAIN = Scenario(
    name="lossy_drain",
    summary="a gateway is drained while packets are lost, duplicated and delayed",
    script=_lossy,
    duration_s=40,
    cluster=ClusterSettings(
        clients=16,
        weather=Weather(loss=0.1, duplication=0.1, lateness=0.2),
        rekey_interval_ns=7 * SECOND_NS,
    ),
    patience=Patience(served_again_ns=8 * SECOND_NS, settled_ns=16 * SECOND_NS),
)

DRAIN_CUT_OFF = Scenario(
    name="drain_cut_off",
    summary="a draining gateway is cut off from the mesh, while clients reach both sides",
    script=_cut,
    duration_s=34,
    cluster=_MANY,
    patience=Patience(settled_ns=12 * SECOND_NS),
)

DRAIN_UNREACHABLE = Scenario(
    name="drain_unreachable",
    summary="a draining gateway's clients cannot reach the other gateways, and move later",
    script=_unreachable,
    duration_s=60,
    cluster=_MANY,
    patience=Patience(served_again_ns=20 * SECOND_NS, settled_ns=20 * SECOND_NS),
)

IKE_DAEMON_MISSING = Scenario(
    name="ike_daemon_missing",
    summary="an IKE daemon stays down: the kernel serves its clients until they are switched over",
    script=_ike_daemon_missing,
    duration_s=24,
    cluster=ClusterSettings(
        clients=16,
        takeover=TakeoverSettings(
            hold_retry_ns=4 * SECOND_NS,
            rekey_delay_ns=2 * SECOND_NS,
            ike_daemon_absence_ns=2 * SECOND_NS,
            moves_at_once_max=1,
        ),
    ),
    patience=Patience(served_again_ns=2 * SECOND_NS),
)

RETURN = Scenario(
    name="return",
    summary="a gateway dies, reboots, and gets its clients back by failback",
    script=_return,
    duration_s=30,
    cluster=ClusterSettings(
        clients=16,
        takeover=TakeoverSettings(
            hold_retry_ns=4 * SECOND_NS, rekey_delay_ns=2 * SECOND_NS, return_after_ns=4 * SECOND_NS
        ),
    ),
    patience=Patience(served_again_ns=2 * SECOND_NS),
)
