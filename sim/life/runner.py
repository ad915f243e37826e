"""Runs a schedule with lifetimes beside a plain gateway, and judges it."""

from collections.abc import Collection
from dataclasses import replace
from functools import partial
from typing import Any

from sim.addresses.service_cluster import ServiceCluster
from sim.addresses.sites import SitesCluster
from sim.campaigns.standard import prepare_schedule
from sim.checkers import SAFETY_CHECKERS, Checker
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.injector import Faults
from sim.faults.kinds import Scene, copies_beside_tickets, has_service_addresses, has_sites
from sim.faults.schedule import Fault, Schedule, ScheduleError
from sim.judge.fates import Fate
from sim.life.alarms import AlarmsAreExplained
from sim.life.births import Births
from sim.life.device import Device, without_draws
from sim.life.entries import GATEWAYS, OWN, carry_out, lifetimes_of
from sim.life.hard_lifetimes import KeysExpire
from sim.life.leftovers import CLEANUP_NS, NothingIsLeft
from sim.life.sessions import SessionsAreKept, SessionsEnd, is_on_record
from sim.life.shared_draws import SharedDraws
from sim.scenarios.scenario import Outcome
from sim.timers.plain import PlainCluster
from sim.timers.reauthentication import enforce_deadlines
from sim.world.cluster import Cluster, ClusterSettings

_PACKET_INTERVAL_NS = 500 * MILLISECOND_NS
_PEER_CHECK_INTERVAL_NS = 30 * SECOND_NS
_REST_NS = 15 * SECOND_NS
_WIND_DOWN_MAX_NS = 900 * SECOND_NS


def run_life(schedule: Schedule, seed: int, *, without: Collection[str] = (), **planted: Any) -> Outcome:
    """Run a schedule to its end. Then all clients quit, and the run lasts until nothing of them is left.

    Args:
        without: the names of rules of the judge to leave out, so that a test can reach another one.
        planted: as for `sim.scenarios.scenario.prepare`.
    """
    if copies_beside_tickets(schedule) is not None:
        raise ScheduleError("a schedule cannot have both lifetimes and tickets")
    run = prepare_schedule(
        Schedule(schedule.gateways, schedule.clients, tuple(filter(_is_setting, schedule.faults))),
        seed,
        later={fault.kind for fault in schedule.faults},
        make_cluster=partial(_make_mesh, schedule),
        kinds_of_checker=SAFETY_CHECKERS,
        **planted,
    )
    life = _Life(run.stage.cluster, schedule, without)
    for fault in schedule.faults:
        if not _is_setting(fault):
            run.stage.after(fault.at_ms / 1_000, partial(life.carry_out, fault))
    run.advance(schedule.healed_ms * MILLISECOND_NS + _REST_NS)
    fates = life.fates() if run.violation is None else {}
    if run.violation is None:
        with run.judged():
            life.wind_down()
    return Outcome(
        scenario="life",
        seed=seed,
        cluster=life.mesh,
        checkers=(*run.checkers, *life.rules),
        violation=run.violation,
        reproduction=f"python -m sim replay '{schedule}' --seed {seed}",
        fates=fates if run.violation is None else {},
    )


def _is_setting(fault: Fault) -> bool:
    return fault.kind in ("service", "quirk", "return", "defer", "share", "arm", "timers", "forward")


def _make_mesh(schedule: Schedule, settings: ClusterSettings, **named: Any) -> Cluster:
    make = (
        SitesCluster
        if has_sites(schedule)
        else ServiceCluster
        if has_service_addresses(schedule)
        else Cluster
    )
    settings = replace(
        settings,
        packet_interval_ns=_PACKET_INTERVAL_NS,
        calm_records_ns=SECOND_NS,
        peer_check_interval_ns=_PEER_CHECK_INTERVAL_NS,
        lifetimes=lifetimes_of(schedule, GATEWAYS),
        own_lifetimes=lifetimes_of(schedule, OWN),
    )
    return make(settings, **named)


class _Life:
    """A mesh, the plain gateway beside it, the devices of both, and the judge."""

    def __init__(self, mesh: Cluster, schedule: Schedule, without: Collection[str]) -> None:
        self.mesh = mesh
        lifetimes = {name: without_draws(each) for name, each in mesh.settings.lifetimes.items()}
        own = {name: without_draws(each) for name, each in mesh.settings.own_lifetimes.items()}
        settings = replace(mesh.settings, gateways=1, lifetimes=lifetimes, own_lifetimes=own)
        self.plain = plain = PlainCluster(settings, seed=mesh.streams.seed, clock=mesh.clock)
        plain.trace.remark_to = lambda node, text: mesh.trace.remark("twin", f"{node} {text}")
        plain.hosts["g1"].power_on()
        self.devices = {name: Device(name, mesh, plain) for name in lifetimes}
        ages, twin_ages = Births(mesh), Births(plain)
        self._alarms, self._leftovers = AlarmsAreExplained(mesh, self.devices), NothingIsLeft(mesh)
        rules: tuple[Checker, ...] = (
            SessionsAreKept(mesh, self.devices),
            SessionsEnd(mesh, self.devices),
            KeysExpire(mesh, ages),
            self._leftovers,
            self._alarms,
        )
        self.rules = tuple(each for each in rules if type(each).__name__ not in without)
        plain.watchers.append(twin_ages)
        mesh.watchers += (ages, SharedDraws(mesh, self.devices, ages, twin_ages), *self.rules)
        self._scenes = [Scene(cluster=it, faults=Faults(it), schedule=schedule) for it in (mesh, plain)]
        mesh.clock.every(SECOND_NS, self._each_second)

    def carry_out(self, fault: Fault) -> None:
        self._alarms.note(fault)
        carry_out(fault, self._scenes[0], self._scenes[1], self.devices)

    def fates(self) -> dict[str, Fate]:
        """The judge has found no broken client, so this only tells the others apart."""
        served = dict.fromkeys(self.mesh.reconnected, Fate.RECONNECTED)
        return {
            name: served.get(name, Fate.SERVED) if device.ended_ns is None else Fate.TERMINATED
            for name, device in self.devices.items()
        }

    def wind_down(self) -> None:
        """Let every client quit, and give the judge the time to find what stays."""
        mesh, ends_ns = self.mesh, self.mesh.clock.now_ns + _WIND_DOWN_MAX_NS
        while mesh.clock.now_ns < ends_ns and any(is_on_record(mesh, name) for name in mesh.clients):
            for device in self.devices.values():
                if device.has_connected:
                    device.quit()
            mesh.run_for(SECOND_NS)
        ends_ns = mesh.clock.now_ns + 2 * CLEANUP_NS
        while mesh.clock.now_ns < ends_ns and any(self._leftovers.leftovers()):
            mesh.run_for(SECOND_NS)

    def _each_second(self) -> None:
        for device in self.devices.values():
            if device.has_connected:
                device.keep_connected()
        for host in self.mesh.hosts.values():
            enforce_deadlines(
                host, lambda name: (self.devices[name].deadline_ns, self.devices[name].overstays_ns)
            )
