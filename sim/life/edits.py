"""The operator's edits of lifetimes and retransmission settings, on all gateways and at the plain one."""

from dataclasses import replace

from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.schedule import Fault, ScheduleError
from sim.timers.lifetimes import parse_lifetimes
from sim.timers.timed_daemon import TimedIkeDaemon
from sim.world.cluster import Cluster

LOAD, SAVE, RETRANSMIT = "load", "save", "retransmit"
_NOTICED_NS = 4 * SECOND_NS
"""No event tells gossipsa of an edit, so it polls."""


def edit(fault: Fault, mesh: Cluster, plain: Cluster) -> None:
    """Carry out an entry `load`, `save` or `retransmit`. Raises ScheduleError.

    charon loads a saved file when it next starts. The twins get their lifetimes in `Device.follow_settings`.
    """
    try:
        if fault.kind == RETRANSMIT:
            _tune(mesh, plain, *map(int, fault.arguments))
        else:
            _write(mesh, *fault.arguments, loads=fault.kind == LOAD)
    except (KeyError, TypeError, ValueError) as error:
        usage = "write a client and its lifetimes after `load` or `save`, or `retransmit MS PERCENT TRIES`"
        raise ScheduleError(f"{usage}: {error}") from None
    for host in mesh.hosts.values():
        mesh.clock.after(_NOTICED_NS, host.report_timers)


def _write(mesh: Cluster, name: str, *words: str, loads: bool) -> None:
    before = mesh.settings.lifetimes[name]
    settings = replace(parse_lifetimes(words), reauth_time=before.reauth_time, dpd_delay=before.dpd_delay)
    for host in mesh.hosts.values():
        host.saved_lifetimes[name] = settings
        if loads:
            host.lifetimes[name] = settings


def _tune(mesh: Cluster, plain: Cluster, timeout_ms: int, base_percent: int, tries: int) -> None:
    waits_ns = (timeout_ms * MILLISECOND_NS * (base_percent / 100) ** each for each in range(tries + 1))
    tuned_ns = tuple(map(int, waits_ns))
    for host in (*mesh.hosts.values(), *plain.hosts.values()):
        host.ike_waits_ns = tuned_ns
        if isinstance(host.ike_daemon, TimedIkeDaemon):
            host.ike_daemon.reload_settings(tuned_ns)
