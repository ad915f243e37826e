"""The standard campaign: a random schedule of faults, after which the mesh must settle in time."""

from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from random import Random
from typing import IO, Any

import msgspec

from gossipsa.core.model.settings import ReplicationSettings
from gossipsa.core.swim.settings import LAN
from sim.addresses.service_cluster import ServiceCluster
from sim.addresses.sites import RepliesArrive, SitesCluster
from sim.checkers import Patience
from sim.engine.random_streams import RandomStreams
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.ends import with_end
from sim.faults.kinds import (
    KINDS,
    Scene,
    arms,
    as_shipped,
    copies_beside_tickets,
    draw_deferral,
    draw_fault,
    failback_after_ns,
    forwarding_slots,
    forwards_early,
    has_service_addresses,
    has_short_timers,
    has_sites,
    has_tracking,
    import_delay_max_ns,
    inflict,
    quirks_of,
    shares_lanes,
)
from sim.faults.schedule import Fault, Schedule
from sim.scenarios.scenario import Outcome, Run, Scenario, Stage, prepare
from sim.tickets.checkers import watch_keys
from sim.tickets.cluster import TicketCluster
from sim.tracking.checkers import watchers_for
from sim.tracking.uplink import check_uplink
from sim.world.cluster import ClusterSettings
from sim.world.restart_store import StoreFault

FAULTS_MS = 12_000
"""Faults begin within this time after the warm-up."""
_BETWEEN_MS = 1_500
_WORST_MOMENT_MS = 1_500
"""A fault this soon after a crash falls into failure detection, the claim or the redirect."""
_REST_S = 30
_RUN_ON_EVERY = 10
"""One seed in this many keeps running after the mesh has settled."""
_PATIENCE = Patience(served_again_ns=20 * SECOND_NS, settled_ns=24 * SECOND_NS, may_lose_clients=True)
"""With short timers. A longer pause between two attempts at a takeover extends both limits, and the run."""
_CLUSTER = ClusterSettings(packet_interval_ns=150 * MILLISECOND_NS, quiet=0.3, sites=0.25)
_SHORT_TIMERS = replace(
    _CLUSTER.with_short_timers(), swim=replace(LAN, watch_interval_ns=300 * MILLISECOND_NS)
)
"""The profile's extra pings would be a sixth of all events."""
_PAIRS = 0.25
"""The share of seeds with two gateways. The others have three to five."""
_SITES_WITH_SEVERAL = 0.15
"""The share of seeds in which each pair of clients is two connections of one site."""
_WITH_STEP_FAULTS = 0.5
"""The share of seeds in which procedures take time for each step and may be interrupted."""
_INTERRUPTIONS_MAX = 4
_PACED_RETURN_NS = 200 * MILLISECOND_NS
"""Schedules with `defer off` slow failback down, so that both paces are simulated."""
_WITH_DEFERRAL = 0.6
"""The share of seeds with armed standbys. The others stand for clients that only the IKE daemon installs."""
_WITH_QUIRK = 0.5
"""The chance of a first client quirk, and of each further one."""
_EXTRAS = (
    ("timers", 0.3),
    ("sleep", 0.3),
    ("sleep", 0.1),
    ("idle", 0.15),
    ("receive", 0.15),
    ("switch", 0.15),
    ("unplug", 0.1),
    ("hang", 0.1),
    ("lose", 0.5),
    ("lose", 0.5),
    ("corrupt", 0.2),
    ("nostore", 0.1),
)
"""Further entries, each with the share of seeds that have it."""
_WITH_STORE_FAULT = 0.4
"""The share of gossipsa's restarts that do not use the restart store."""
_ROLLED_BACK_MS, _UPGRADE_MS = (500, 6_000), 300
_DEATHS = frozenset({"crash", "cutoff", "divide", "pause", "suspend"})
_WORST = (
    "rekey",
    "rekey",
    "roam",
    "crash",
    "leave",
    "kill",
    "drain",
    "replay",
    "refuse",
    "charon",
    "reconnect",
)


def draw_schedule(seed: int) -> Schedule:
    """The schedule of a seed."""
    return with_end(draw_faults(seed), seed)


def draw_faults(seed: int) -> Schedule:
    """The schedule of a seed, in which no session is ended. The other campaigns build on it."""
    random = RandomStreams(seed).stream("schedule")
    gateways, clients = random.randrange(3, 6), random.randrange(2, 6)
    if RandomStreams(seed).stream("pair").random() < _PAIRS:
        gateways = 2
    names = [f"g{number}" for number in range(1, gateways + 1)]
    peers = [f"c{number}" for number in range(1, clients + 1)]
    kinds = list(KINDS)
    weights = [KINDS[kind].weight for kind in kinds]
    faults: list[Fault] = []
    at_ms = 0.0
    while at_ms < FAULTS_MS:
        fault = draw_fault(random, random.choices(kinds, weights)[0], int(at_ms), names, peers)
        faults.append(fault)
        if fault.kind in _DEATHS and random.random() < 0.6:
            faults.append(_at_the_worst_moment(random, fault, names, peers))
        at_ms += random.expovariate(1 / _BETWEEN_MS)
    faults = [*_with_store_faults(seed, faults), *_draw_step_faults(seed, names, peers)]
    deferral = RandomStreams(seed).stream("deferral")
    if deferral.random() < _WITH_DEFERRAL:
        faults += draw_deferral(deferral, FAULTS_MS // 2)
    else:
        faults.append(Fault(0, "defer", ("off",)))
    extras = RandomStreams(seed).stream("extras")
    for kind, share in _EXTRAS:
        if extras.random() < share:
            at_ms = 0 if kind in ("timers", "nostore") else extras.randrange(FAULTS_MS)
            faults.append(draw_fault(extras, kind, at_ms, names, peers))
    quirks = RandomStreams(seed).stream("quirks")
    while quirks.random() < _WITH_QUIRK:
        faults.append(draw_fault(quirks, "quirk", 0, names, peers))
    return Schedule(gateways, clients, tuple(sorted(faults, key=lambda fault: fault.at_ms)))


def run_schedule(
    schedule: Schedule, seed: int, *, copy_trace_to: IO[str] | None = None, **planted: Any
) -> Outcome:
    """Runs a schedule; the seed decides everything else.

    Args:
        planted: as for `sim.scenarios.scenario.prepare`.
    """
    outcome = prepare_schedule(schedule, seed, copy_trace_to=copy_trace_to, **planted).finish()
    return replace(outcome, reproduction=f"python -m sim replay '{schedule}' --seed {seed}")


def prepare_schedule(schedule: Schedule, seed: int, *, later: Collection[str] = (), **planted: Any) -> Run:
    """Build the cluster that a schedule describes, without running it yet.

    Args:
        later: the kinds of faults that the caller may add. It must then heal the cluster itself.
    """
    schedule = as_shipped(schedule)
    base = _SHORT_TIMERS if has_short_timers(schedule) else _CLUSTER
    later_ns = base.takeover.hold_retry_ns - _SHORT_TIMERS.takeover.hold_retry_ns
    takeover = msgspec.structs.replace(
        base.takeover,
        return_after_ns=failback_after_ns(schedule),
        return_interval_ns=0 if import_delay_max_ns(schedule) else _PACED_RETURN_NS,
        installs_at_once_max=forwarding_slots(schedule) or _CLUSTER.takeover.installs_at_once_max,
    )
    has_pairs = RandomStreams(seed).stream("peers").random() < _SITES_WITH_SEVERAL
    cluster = replace(
        base,
        gateways=schedule.gateways,
        clients=schedule.clients,
        takeover=takeover,
        connections_a_peer=2 if has_pairs else 1,
        quirks=quirks_of(schedule),
        shares_lanes=shares_lanes(schedule),
        import_delay_max_ns=import_delay_max_ns(schedule),
        arms=arms(schedule),
        forwards_early=forwards_early(schedule),
    )
    if has_sites(schedule):
        watchers = (*planted.get("make_watchers", ()), RepliesArrive)
        planted = {"make_cluster": SitesCluster, **planted, "make_watchers": watchers}
    elif has_service_addresses(schedule):
        planted = {"make_cluster": ServiceCluster, **planted}
    copies = copies_beside_tickets(schedule)
    if copies is not None:
        cluster = replace(cluster, replication=ReplicationSettings(replicas=copies))
        watchers = (*planted.get("make_watchers", ()), watch_keys)
        planted = {"make_cluster": TicketCluster, **planted, "make_watchers": watchers}
    if has_tracking(schedule):
        planted = {**planted, "make_watchers": (*planted.get("make_watchers", ()), *watchers_for(schedule))}
    scenario = Scenario(
        name="standard",
        summary=str(schedule),
        script=_script(schedule, later),
        duration_s=schedule.healed_ms / 1_000 + _REST_S + later_ns / SECOND_NS,
        healed_s=schedule.healed_ms / 1_000 if seed % _RUN_ON_EVERY else None,
        cluster=cluster,
        patience=replace(
            _PATIENCE,
            served_again_ns=_PATIENCE.served_again_ns + later_ns,
            settled_ns=_PATIENCE.settled_ns + later_ns,
        ),
    )
    return prepare(scenario, seed, **planted)


def _with_store_faults(seed: int, faults: list[Fault]) -> Iterator[Fault]:
    """Take the restart store from some restarts. A second upgrade follows a rollback, and finds it stale."""
    random = RandomStreams(seed).stream("store faults")
    for fault in faults:
        if fault.kind not in ("kill", "leave") or random.random() >= _WITH_STORE_FAULT:
            yield fault
            continue
        how = random.choice(tuple(StoreFault))
        yield msgspec.structs.replace(fault, arguments=(*fault.arguments, how.value))
        if how is StoreFault.ROLLBACK:
            upgrade_ms = fault.at_ms + fault.lasts_ms + random.randrange(*_ROLLED_BACK_MS)
            yield Fault(upgrade_ms, "kill", fault.arguments, _UPGRADE_MS)


def _draw_step_faults(seed: int, gateways: list[str], clients: list[str]) -> list[Fault]:
    """Draw the faults between the steps of procedures. Their own stream leaves the other faults unchanged."""
    random = RandomStreams(seed).stream("step faults")
    if random.random() >= _WITH_STEP_FAULTS:
        return []
    faults = [draw_fault(random, "steps", 0, gateways, clients)]
    for _ in range(random.randrange(_INTERRUPTIONS_MAX + 1)):
        faults.append(draw_fault(random, "interrupt", random.randrange(FAULTS_MS // 2), gateways, clients))
    return faults


def _at_the_worst_moment(random: Random, death: Fault, gateways: list[str], clients: list[str]) -> Fault:
    at_ms = max(0, death.at_ms + random.randrange(-100, _WORST_MOMENT_MS))
    return draw_fault(random, random.choice(_WORST), at_ms, gateways, clients)


def _script(schedule: Schedule, later: Collection[str]) -> Callable[[Stage], None]:
    def arrange(stage: Stage) -> None:
        scene = Scene(cluster=stage.cluster, faults=stage.faults, schedule=schedule)
        if {"unplug", "switch"} & {*later, *(fault.kind for fault in schedule.faults)}:
            for host in stage.cluster.hosts.values():
                check_uplink(stage.cluster, host)
        if has_tracking(schedule):
            for host in stage.cluster.hosts.values():
                host.track()

        def inflicting(fault: Fault) -> Callable[[], None]:
            return lambda: inflict(scene, fault)

        for fault in schedule.faults:
            stage.after(fault.at_ms / 1_000, inflicting(fault))
        if not later:
            stage.after(schedule.healed_ms / 1_000, stage.faults.heal)

    return arrange
