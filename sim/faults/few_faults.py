"""Counts a schedule's faults, and reduces it to the few that an operator is likely to meet."""

from collections.abc import Callable

from sim.engine.random_streams import RandomStreams
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.ends import END_KINDS, with_end
from sim.faults.schedule import Fault, Schedule
from sim.scenarios.scenario import WARM_UP_NS
from sim.world.cluster import Cluster

_SETTINGS = (
    "arm",
    "converge",
    "defer",
    "forward",
    "nofilter",
    "noreport",
    "quirk",
    "return",
    "service",
    "share",
    "steps",
    "tickets",
    "timers",
)
_OF_CLIENTS = ("ask", "burst", "idle", "rebind", "receive", "reconnect", "rekey", "roam", "sleep")


def is_fault(entry: Fault) -> bool:
    """Return False for a setting, for what a client does in ordinary life, and for the end of a session."""
    return entry.kind not in (*_SETTINGS, *_OF_CLIENTS, *END_KINDS)


def count_faults(schedule: Schedule, cluster: Cluster, client: str) -> int:
    """Count the faults that have struck so far, without those that were aimed at another client.

    Slow routers count as one.
    """

    def has_struck(fault: Fault) -> bool:
        match fault.kind, fault.arguments:
            case "interrupt", (_, procedure, step, _):
                text = f"interrupted {procedure} before step {step}:"
                return any(note.text.startswith(text) for note in cluster.trace.notes)
            case "lose", (direction, name, _):
                return name == client and (direction, name) not in cluster.network.single_losses
            case "corrupt" | "replay", (name, *_):
                return name == client
        return True

    now_ms = (cluster.clock.now_ns - SECOND_NS - WARM_UP_NS) // MILLISECOND_NS
    return sum(
        (is_fault(each) or each.kind == "converge") and each.at_ms <= now_ms and has_struck(each)
        for each in schedule.faults
    )


def draw_few_faults(draw: Callable[[int], Schedule], count: int, seed: int) -> Schedule:
    """Keep `count` consecutive faults of the seed's schedule, its settings, and all that its clients do."""
    drawn = draw(seed)
    faults = [each for each in drawn.faults if is_fault(each)]
    first = RandomStreams(seed).stream("few faults").randint(0, max(0, len(faults) - count))
    dropped = faults[:first] + faults[first + count :]
    kept = tuple(each for each in drawn.faults if each not in dropped)
    # The end is drawn again, so that it lies near a fault that is left.
    return with_end(Schedule(drawn.gateways, drawn.clients, kept), seed)
