"""Fills the marked parts of the page."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path

from gossipsa import __version__
from sim.campaigns.results import CampaignSummary
from tests.lab.acceptance.chaos.summary import HistorySummary
from tests.report.ledger import Entry, SuiteSummary

PAGE = Path(__file__).parents[2] / "docs/internals/testing.md"


def filled(page: str, entries: Sequence[Entry], version: str = __version__) -> str:
    histories = sorted((it for it in entries if isinstance(it, HistorySummary)), key=lambda it: it.ended_s)
    parts = {
        "version": f"The tables have all recorded runs of version {version}.",
        "suites": _suites(each for each in entries if isinstance(each, SuiteSummary)),
        "campaigns": _campaigns(each for each in entries if isinstance(each, CampaignSummary)),
        "histories": _histories(histories),
        "limits": _limits(histories),
    }
    return re.sub(
        r"(?s)(<!-- (\w+) -->\n).*?(<!-- end -->)", lambda it: f"{it[1]}{parts[it[2]]}\n{it[3]}", page
    )


def _suites(suites: Iterable[SuiteSummary]) -> str:
    rows = (
        (
            f"`{each.name}`" + " (not finished)" * (not each.is_finished),
            *(each.outcomes.get(outcome, 0) for outcome in ("passed", "failed", "skipped")),
        )
        for each in suites
    )
    return _table(("Run", "Passed", "Failed", "Skipped"), rows)


def _campaigns(campaigns: Iterable[CampaignSummary]) -> str:
    rows = ((it.kind, it.seeds, len(it.violations), it.clients, it.lost, it.excused) for it in campaigns)
    return _table(("Campaign", "Runs", "Failed runs", "Clients", "Lost sessions", "Excused"), rows)


def _histories(histories: Sequence[HistorySummary]) -> str:
    rows = []
    for mesh in sorted({each.mesh for each in histories}):
        counts = (
            (1, it.clients, len(it.faults), bool(it.violations), len(it.missed_times))
            for it in histories
            if it.mesh == mesh
        )
        rows.append((mesh, *map(sum, zip(*counts, strict=True))))
    seeds = [each for each in histories if re.fullmatch(r"seed-\d+", each.name)]
    drawn, failed = len(seeds), sum(bool(each.violations) for each in seeds)
    kinds = {fault.partition(".")[0] for each in histories for fault in each.faults}
    return (
        _table(("Mesh", "Histories", "Clients", "Faults", "Failed histories", "Missed times"), rows)
        + f"\n\nThe histories contained {len(kinds)} kinds of fault. Of the {len(histories)} histories, "
        f"{drawn} were drawn at random, and {failed} of those failed."
    )


def _limits(histories: Iterable[HistorySummary]) -> str:
    counts = Counter[str]()
    for each in histories:
        counts.update(each.limits)
    rows = counts.most_common()
    return _table(("Accepted cause", "Clients"), rows) if rows else "No client was excused."


def _table(heads: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    def line(cells: Sequence[object]) -> str:
        return f"| {' | '.join(f'{each:,}' if isinstance(each, int) else str(each) for each in cells)} |"

    lines = list(map(line, rows))
    return "\n".join((line(heads), "|---" * len(heads) + "|", *lines)) if lines else "No run is recorded."
