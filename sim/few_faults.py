"""Reduces a drawn schedule to the one or two faults that an operator is likely to meet."""

from __future__ import annotations

from collections.abc import Callable

from sim.ends import END_KINDS, with_end
from sim.random_streams import RandomStreams
from sim.schedule import Schedule

_SETTINGS = (
    "arm",
    "converge",
    "defer",
    "forward",
    "quirk",
    "return",
    "service",
    "steps",
    "tickets",
    "timers",
)
_OF_CLIENTS = ("burst", "idle", "rebind", "receive", "reconnect", "rekey", "roam", "sleep")


def draw_few_faults(draw: Callable[[int], Schedule], count: int, seed: int) -> Schedule:
    """Keep `count` consecutive faults of the seed's schedule, its settings, and all that its clients do."""
    drawn = draw(seed)
    faults = [each for each in drawn.faults if each.kind not in (*_SETTINGS, *_OF_CLIENTS, *END_KINDS)]
    first = RandomStreams(seed).stream("few faults").randint(0, max(0, len(faults) - count))
    dropped = faults[:first] + faults[first + count :]
    kept = tuple(each for each in drawn.faults if each not in dropped)
    # The end is drawn again, so that it lies near a fault that is left.
    return with_end(Schedule(drawn.gateways, drawn.clients, kept), seed)
