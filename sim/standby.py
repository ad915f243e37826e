"""The two ways in which a standby takes a client over, and a count of which of them a run has used."""

from __future__ import annotations

from dataclasses import dataclass

from gossipsa.core.model import effects, inputs
from sim.schedule import Fault, Schedule

_OFF = ("off",)


@dataclass(slots=True)
class TakeoverPaths:
    """Counts clients by what the drivers have done for them."""

    can_arm: bool = False
    """A driver has offered to arm clients. Tickets and peers with several connections are never armed."""
    armed: int = 0
    """A standby has prepared the client's takeover (rule R12)."""
    forwarded: int = 0
    """Prepared messages have given the client traffic."""
    installed: int = 0
    """The client was installed singly."""

    def note(self, event: effects.Effect | inputs.Input) -> None:
        match event:
            case inputs.ArmingPossible():
                self.can_arm = True
            case effects.ArmClients():
                self.armed += len(event.clients)
            case inputs.ArmedForwarded():
                self.forwarded += len(event.forwarded)
            case effects.InstallClient():
                self.installed += 1


def is_armed(schedule: Schedule) -> bool:
    return not any(map(_disarms, schedule.faults))


def with_standby(schedule: Schedule, *, armed: bool) -> Schedule:
    """Return the armed or the unarmed variant of a schedule. A stated delay of imports stays in both."""
    if is_armed(schedule) == armed:
        return schedule
    faults = tuple(fault for fault in schedule.faults if fault.kind != "arm" and not _disarms(fault))
    if not armed:
        has_delay = any(fault.kind == "defer" for fault in faults)
        faults = (Fault(0, "arm" if has_delay else "defer", _OFF), *faults)
    return Schedule(schedule.gateways, schedule.clients, faults)


def _disarms(fault: Fault) -> bool:
    return fault.kind in ("arm", "defer") and fault.arguments == _OFF
