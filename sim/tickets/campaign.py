"""The standard campaign with clients that store tickets."""

from __future__ import annotations

from sim.random_streams import RandomStreams
from sim.schedule import Fault, Schedule
from sim.standard import draw_schedule

_COPIES = ("0", "0", "0", "1")


def draw_ticket_schedule(seed: int) -> Schedule:
    """Draw the seed's standard schedule, with tickets. Three seeds in four have no replicas."""
    drawn = draw_schedule(seed)
    copies = RandomStreams(seed).stream("copies").choice(_COPIES)
    return Schedule(drawn.gateways, drawn.clients, (Fault(0, "tickets", (copies,)), *drawn.faults))
