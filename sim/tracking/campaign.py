"""The campaign in which tracked checks fail."""

from sim.campaigns.standard import FAULTS_MS, draw_faults
from sim.engine.random_streams import RandomStreams
from sim.faults.ends import with_end
from sim.faults.kinds import draw_fault
from sim.faults.schedule import Fault, Schedule

_KINDS = ("break", "break", "break", "flap", "drain", "return")
_FAULTS_MAX = 5
_OUTLASTS_MS = 27_000
"""The last fault outlasts all others by more than the checkers wait."""


def draw_tracking_schedule(seed: int) -> Schedule:
    """Failing checks. Half of the seeds add the standard campaign's faults; a third use service addresses."""
    drawn = draw_faults(seed)
    random = RandomStreams(seed).stream("tracking schedule")
    gateways = [f"g{number}" for number in range(1, drawn.gateways + 1)]
    faults = list(drawn.faults) if random.random() < 0.5 else []
    if random.random() < 1 / 3:
        faults.append(Fault(0, "service", ("lan",)))
    for _ in range(random.randint(1, _FAULTS_MAX)):
        faults.append(draw_fault(random, random.choice(_KINDS), random.randrange(FAULTS_MS), gateways, ()))
    last = draw_fault(random, "break", random.randrange(FAULTS_MS), gateways, ())
    ends_ms = max(fault.at_ms + fault.lasts_ms for fault in (*faults, last)) + _OUTLASTS_MS
    faults.append(Fault(last.at_ms, last.kind, last.arguments, ends_ms - last.at_ms))
    schedule = Schedule(drawn.gateways, drawn.clients, tuple(sorted(faults, key=lambda fault: fault.at_ms)))
    return with_end(schedule, seed)
