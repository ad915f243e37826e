"""What the test report keeps of one history."""

import time

from sim.campaigns.results import Source, Summary
from tests.lab.acceptance.chaos.history import History
from tests.lab.acceptance.chaos.judge import exceptions, violations
from tests.lab.acceptance.chaos.record import Record

SUMMARIES_FILE = "summaries.jsonl"


class HistorySummary(Summary):
    source: Source
    name: str
    ended_s: int
    mesh: str
    clients: int
    faults: list[str]
    """The cells and mistakes that were played."""
    violations: list[str]
    missed_times: list[str]
    limits: dict[str, int]
    """How many clients met each documented limit."""


def summarise(name: str, history: History, record: Record | None, source: Source) -> HistorySummary:
    """A history without a record counts as failed."""
    played, found = (record.steps, violations(record)) if record else ([], [])
    return HistorySummary(
        source=source,
        name=name,
        ended_s=int(time.time()),
        mesh=history.variant + ", with the previous release" * bool(history.previous),
        clients=len(history.clients),
        faults=[each.step.arguments[0] for each in played if each.step.verb in ("fault", "mistake")],
        violations=[each.text for each in found if not each.is_missed_time] if record else ["not played"],
        missed_times=[each.text for each in found if each.is_missed_time],
        limits=dict(exceptions(record)) if record else {},
    )
