"""The ways in which a session is ended, and the draw of one end for a campaign's schedule."""

from collections.abc import Sequence
from random import Random

from sim.engine.random_streams import RandomStreams
from sim.faults.schedule import Fault, Schedule
from sim.install.step_faults import PROCEDURES

EVERYWHERE = "everywhere"
END_KINDS = ("quit", "terminate", "disconnect", "before")
_WITH_END = 0.5
"""The share of seeds in which a session is ended."""
_BEFORE_A_STEP = 0.4
"""The share of ends that wait for a step of a procedure. A random time rarely falls into one."""
_PROCEDURES = ("remove", "remove", "remove", *PROCEDURES)
"""A removal gives the IKE daemon its last chance to report an end."""
_MOVING = frozenset(
    ("break", "charon", "corrupt", "crash", "cutoff", "divide", "drain", "hang", "leave", "pause", "unplug")
)
_DELAYS_MS = ((-1_000, 0), (0, 150), (0, 150), (150, 1_500), (1_500, 6_000))
"""From a fault or its repair: before it, in a planned move, in a takeover and its import, in a repair."""


def ways_to_end(client: str, gateways: Sequence[str]) -> list[tuple[str, ...]]:
    """Return the kind and the arguments of each entry that ends the client's session."""
    return [
        ("quit", client),
        *(("terminate", client, how, *where) for how in ("gently", "force") for where in ((), (EVERYWHERE,))),
        *(("disconnect", client, gateway) for gateway in gateways),
    ]


def draw_way(random: Random, gateways: Sequence[str], clients: Sequence[str]) -> tuple[str, ...]:
    return random.choice(ways_to_end(random.choice(clients), [random.choice(gateways)]))


def draw_end_before_step(random: Random, gateways: Sequence[str], clients: Sequence[str]) -> tuple[str, ...]:
    """Draw the arguments of a `before` entry."""
    procedure = random.choice(_PROCEDURES)
    step = random.randint(1, PROCEDURES[procedure])
    return (procedure, str(step), *draw_way(random, gateways, clients))


def with_end(schedule: Schedule, seed: int) -> Schedule:
    """Replace the schedule's end with the seed's own, if it has one. All other entries stay as they are."""
    random = RandomStreams(seed).stream("ends")
    faults = [each for each in schedule.faults if each.kind not in END_KINDS]
    if faults and random.random() < _WITH_END:
        gateways = [f"g{number}" for number in range(1, schedule.gateways + 1)]
        clients = [f"c{number}" for number in range(1, schedule.clients + 1)]
        cause = random.choice([each for each in faults if each.kind in _MOVING] or faults)
        at_ms = cause.at_ms + random.choice((0, 0, cause.lasts_ms))
        if random.random() < _BEFORE_A_STEP:
            end = Fault(at_ms, "before", draw_end_before_step(random, gateways, clients))
        else:
            kind, *arguments = draw_way(random, gateways, clients)
            at_ms += random.randrange(*random.choice(_DELAYS_MS))
            # A later end would postpone the final repair.
            last_ms = max(each.at_ms + each.lasts_ms for each in faults)
            end = Fault(min(max(0, at_ms), last_ms), kind, tuple(arguments))
        faults.insert(sum(each.at_ms <= end.at_ms for each in faults), end)
    return Schedule(schedule.gateways, schedule.clients, tuple(faults))
