"""The standard campaign with clients that store tickets."""

from sim.campaigns.standard import draw_faults
from sim.engine.random_streams import RandomStreams
from sim.faults.ends import with_end
from sim.faults.schedule import Fault, Schedule

_COPIES = ("0", "0", "0", "1")


def draw_ticket_schedule(seed: int) -> Schedule:
    """Draw the seed's standard schedule, with tickets. Three seeds in four have no replicas."""
    drawn = draw_faults(seed)
    copies = RandomStreams(seed).stream("copies").choice(_COPIES)
    schedule = Schedule(drawn.gateways, drawn.clients, (Fault(0, "tickets", (copies,)), *drawn.faults))
    return with_end(schedule, seed)
