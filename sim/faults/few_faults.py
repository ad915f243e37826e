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
    "nostore",
    "quirk",
    "return",
    "service",
    "share",
    "steps",
    "tickets",
    "timers",
)
_OF_CLIENTS = ("ask", "burst", "idle", "rebind", "receive", "reconnect", "rekey", "roam", "sleep")
_STALL_MS = 200
"""A gateway answers its probes in time despite a shorter stall."""
_SLOW_MS = 10


def is_fault(entry: Fault) -> bool:
    """Return False for a setting, for what a client does in ordinary life, and for the end of a session."""
    return entry.kind not in (*_SETTINGS, *_OF_CLIENTS, *END_KINDS)


def _is_harmless(fault: Fault) -> bool:
    """Return True for what also happens on a healthy network, and keeps no message from any gateway."""
    match fault.kind, fault.arguments:
        case "drift" | "replay", _:
            return True
        case "pause" | "suspend" | "stall" | "hang", _:
            return fault.lasts_ms < _STALL_MS
        case "jump", (_, forward_ms):
            return int(forward_ms) < _STALL_MS
        case "slow", (_, handling_ms):
            return int(handling_ms) < _SLOW_MS
        case "weather", words:
            return not any(word.startswith(("loss=", "late=", "corrupt=")) for word in words)
    return False


def count_faults(schedule: Schedule, cluster: Cluster, client: str, *, since_ns: int) -> int:
    """Count the faults that can have harmed a client since `since_ns`. Slow routers count as one."""
    since_ms, now_ms = (
        (each - SECOND_NS - WARM_UP_NS) // MILLISECOND_NS for each in (since_ns, cluster.clock.now_ns)
    )

    def has_struck(fault: Fault) -> bool:
        match fault.kind, fault.arguments:
            case "interrupt", (_, procedure, step, _):
                text = f"interrupted {procedure} before step {step}:"
                return any(note.text.startswith(text) for note in cluster.trace.notes)
            case "lose", (direction, name, _):
                return name == client and (direction, name) not in cluster.network.single_losses
            case "corrupt", (name, *_):
                return name == client
            case "refuse", (name, *_):
                return name in cluster.hosts and cluster.hosts[name].has_refused
            case "converge", _:
                return True
        return not _is_harmless(fault) and fault.at_ms + fault.lasts_ms >= since_ms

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
