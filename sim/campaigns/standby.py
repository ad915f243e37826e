"""Armed and unarmed standbys: the two variants of a schedule, and which path a run has taken."""

from dataclasses import dataclass

from gossipsa.core.model import inputs
from sim.faults.schedule import Fault, Schedule

_OFF = ("off",)


@dataclass(slots=True)
class TakeoverPaths:
    """What the drivers of a run have done under rule R12."""

    can_arm: bool = False
    """A driver has offered to arm clients. Clients with only a ticket are never armed."""
    forwarded: int = 0
    """How often prepared messages have given a client traffic."""

    def note(self, event: inputs.Input) -> None:
        match event:
            case inputs.ArmingPossible():
                self.can_arm = True
            case inputs.ArmedForwarded():
                self.forwarded += len(event.forwarded)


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
