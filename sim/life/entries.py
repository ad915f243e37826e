"""The entries that only a schedule with lifetimes can have, and how a client's entries reach its twin."""

from collections.abc import Callable, Mapping
from functools import partial

from sim.engine.virtual_clock import MILLISECOND_NS
from sim.faults.kinds import Scene, inflict
from sim.faults.schedule import Fault, Schedule, ScheduleError
from sim.life.device import Device
from sim.life.edits import LOAD, RETRANSMIT, SAVE, edit
from sim.timers.lifetimes import Lifetimes, parse_lifetimes
from sim.world.habits import Lull

GATEWAYS, OWN = "lifetimes", "own-lifetimes"
STANDBYS = "standbys"
"""For `noike`: the gateways that hold no service address at that time."""
_NO_TIMERS = ("rekey_time=0", "child.rekey_time=0")
_ENDS = ("terminate", "disconnect")
_FOR_BOTH = ("roam", "rebind", "rekey", "ask")
_OF_DEVICES: Mapping[str, Callable[[Device, int], None]] = {
    **{lull.value: partial(Device.begin_lull, lull=lull) for lull in Lull},
    "line": Device.lose_line,
    "vanish": lambda device, _: device.vanish(),
    "quit": lambda device, _: device.quit(),
    "connect": lambda device, _: device.come_back(),
}


def has_lifetimes(schedule: Schedule) -> bool:
    """Return whether the schedule is one of ordinary life."""
    return any(fault.kind == GATEWAYS for fault in schedule.faults)


def lifetimes_of(schedule: Schedule, kind: str) -> dict[str, Lifetimes]:
    """Return each client's settings from the entries of one kind. Raises ScheduleError.

    Without an entry, gateways have swanctl's defaults, and a client has no timers.
    """
    entries = [fault.arguments for fault in schedule.faults if fault.kind == kind]
    found = {}
    for name in (f"c{number}" for number in range(1, schedule.clients + 1)):
        words = [word for each in entries if each[:1] in ((name,), ("all",)) for word in each[1:]]
        try:
            found[name] = parse_lifetimes(words or (_NO_TIMERS if kind == OWN else ()))
        except ValueError as error:
            raise ScheduleError(f"{kind} takes a client or 'all', and settings: {error}") from None
    return found


def carry_out(fault: Fault, scene: Scene, twins: Scene, devices: Mapping[str, Device]) -> None:
    """Apply an entry to the mesh and, if it concerns a client, to its twin. Raises ScheduleError."""
    device = devices.get(fault.arguments[0]) if fault.arguments else None
    if fault.kind in (GATEWAYS, OWN, "end"):
        return
    if fault.kind in (LOAD, SAVE, RETRANSMIT):
        edit(fault, scene.cluster, twins.cluster)
    elif fault.kind == "noike" and fault.arguments == (STANDBYS,):
        holders = {name for names in scene.cluster.address_holders().values() for name in names}
        standbys = tuple(name for name in scene.cluster.hosts if name not in holders)
        inflict(scene, Fault(fault.at_ms, fault.kind, standbys, fault.lasts_ms))
    elif fault.kind not in (*_OF_DEVICES, *_ENDS, *_FOR_BOTH):
        inflict(scene, fault)
    elif device is None or not device.has_connected:
        return
    elif fault.kind in _OF_DEVICES:
        _OF_DEVICES[fault.kind](device, fault.lasts_ms * MILLISECOND_NS)
        if "rebind" in fault.arguments:
            carry_out(Fault(fault.at_ms, "rebind", (device.name,)), scene, twins, devices)
    elif fault.kind in _FOR_BOTH:
        inflict(scene, fault)
        inflict(twins, fault)
    elif device.ended_ns is None:
        inflict(scene, fault)
        # The operator finds no session to end while charon lacks the client.
        if device.client.is_terminated:
            how = fault.arguments[1:2] if fault.kind == "terminate" else ("force",)
            inflict(twins, Fault(fault.at_ms, "terminate", (device.name, *how)))
            device.note_end()
