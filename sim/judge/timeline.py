"""The timeline of a run: its faults, and each client's owners, epochs and moves."""

import re
from collections.abc import Iterator

from gossipsa.status import ClientStatus
from sim.engine.observations import Observation
from sim.faults.schedule import Schedule
from sim.judge.play import judge
from sim.world.cluster import Cluster

_BARS = " .:-=+*#%@"
LEGEND = (
    "g1:   # up, x off, z stalled, g gossipsa is down, i the IKE daemon is down\n"
    "c1:   the number of the gateway that serves the client, - no traffic\n"
    "c1':  the number of its owner, ! several owners, - no owner, or the state of its takeover:\n"
    "      w waiting, c claiming, q queued, i installing, f ready, r redirecting, a activating,\n"
    "      x removing, y yielded, h held\n"
    f"msgs: the rate of mesh messages, from low to high: {_BARS.strip()}"
)
_STEPS = {
    "waiting": "w",
    "claiming": "c",
    "queued": "q",
    "installing": "i",
    "ready": "f",
    "redirecting": "r",
    "activating": "a",
    "removing": "x",
    "yielded": "y",
    "held": "h",
}
_STEPS_IN_ORDER = "arfxiqcwhy"
_MESSAGES_A_BAR = 6


class Timeline:
    """Adds ownership changes and chart rows to a cluster's trace, without affecting the run."""

    observes = ()

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._said: dict[tuple[str, str], str] = {}
        self._messages = 0

    def observe(self, observation: Observation) -> None:
        """Do nothing: the trace already has the observation."""

    def sample(self) -> None:
        trace = self._cluster.trace
        for client, records in self._cluster.records().items():
            trace.mark(f"{client}'", self._symbol(records))
            for gateway, entry in records.items():
                words = f"owner, epoch {entry.epoch}" if entry.role == "owner" else entry.role
                if self._said.get((client, gateway)) != words and (
                    entry.role != "replica" or (client, gateway) in self._said
                ):
                    self._said[client, gateway] = words
                    trace.remark(client, f"{gateway} is {words}")
            for gateway in [known for name, known in self._said if name == client and known not in records]:
                del self._said[client, gateway]
                trace.remark(client, f"{gateway} holds nothing")
        counts = self._cluster.network.counts
        sent = counts.sent_mesh + counts.frames
        bar = min(len(_BARS) - 1, -(-(sent - self._messages) // _MESSAGES_A_BAR))
        self._messages = sent
        trace.mark("msgs", _BARS[bar])

    def settle(self) -> None:
        """Do nothing: the timeline checks no property."""

    @staticmethod
    def _symbol(records: dict[str, ClientStatus]) -> str:
        owners = [gateway for gateway, entry in records.items() if entry.role == "owner"]
        if len(owners) == 1:
            return owners[0][-1]
        if owners:
            return "!"
        steps = {_STEPS.get(entry.role, "") for entry in records.values()}
        return next((step for step in _STEPS_IN_ORDER if step in steps), "-")


def draw_timeline(schedule: Schedule, seed: int) -> Iterator[str]:
    """Run a schedule, and yield its timeline, chart and result as lines of text."""
    outcome, causes = judge(schedule, seed, make_watchers=(Timeline,))
    trace = outcome.cluster.trace
    yield from trace.lines(lines_max=len(trace.notes))
    yield ""
    yield from trace.chart()
    yield LEGEND
    yield f"trace {trace.digest()}, {outcome.cluster.clock.steps} events"
    yield "faults:"
    for fault in schedule.faults:
        absent = sorted(set(re.findall(r"\b[gc]\d+\b", " ".join(fault.arguments))) - schedule.nodes)
        yield f"  {fault}" + f"  (ignored: {', '.join(absent)}, which the cluster lacks)" * bool(absent)
    yield (
        "fates:"
        if outcome.fates or outcome.violation is None
        else "fates: unknown, because the run was cut short"
    )
    for name, fate in outcome.fates.items():
        cause = f" ({causes[name]})" if name in causes else ""
        yield f"  {name} {'BROKEN: ' * fate.is_broken}{fate}{cause}"
    yield f"VIOLATED {outcome.violation}" if outcome.violation is not None else "nothing violated"
    yield f"  again: {outcome.reproduction}"
