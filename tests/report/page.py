"""Fills the marked parts of the page."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import groupby
from pathlib import Path

from gossipsa import __version__
from sim.results import CampaignSummary
from tests.lab.acceptance.chaos.allowances import LIMITS
from tests.lab.acceptance.chaos.judge import UNTIMED
from tests.lab.acceptance.chaos.summary import HistorySummary
from tests.report.ledger import Entry, SuiteSummary

PAGE = Path(__file__).parents[2] / "docs/testing.md"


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


def clean_seeds(histories: Sequence[HistorySummary]) -> list[HistorySummary]:
    """Return the fresh seeds since the last violation or change of the product."""
    clean: list[HistorySummary] = []
    seen = set()
    for each in histories:
        is_void = each.violations or each.source.product.endswith(("-dirty", "unknown"))
        if is_void or (clean and clean[0].source.product != each.source.product):
            clean = []
        if not is_void and re.fullmatch(r"seed-\d+", each.name) and each.name not in seen:
            clean.append(each)
        seen.add(each.name)
    return clean


def _suites(suites: Iterable[SuiteSummary]) -> str:
    rows = (
        (
            f"`{each.name}`" + " (not finished)" * (not each.is_finished),
            *(each.outcomes.get(outcome, 0) for outcome in ("passed", "failed", "skipped")),
            ", ".join(each.commits),
        )
        for each in suites
    )
    return _table(("Run", "Passed", "Failed", "Skipped", "Commits"), rows)


def _campaigns(campaigns: Iterable[CampaignSummary]) -> str:
    rows = (
        (it.kind, str(it.first_seed), it.seeds, len(it.violations), it.clients, it.excused, it.source.commit)
        for it in campaigns
    )
    return _table(("Campaign", "First seed", "Seeds", "Failed seeds", "Clients", "Excused", "Commit"), rows)


def _histories(histories: Sequence[HistorySummary]) -> str:
    rows = []
    for mesh in sorted({each.mesh for each in histories}):
        counts = (
            (1, it.clients, len(it.faults), bool(it.violations), len(it.missed_times))
            for it in histories
            if it.mesh == mesh
        )
        rows.append((mesh, *map(sum, zip(*counts, strict=True))))
    clean = clean_seeds(histories)
    kinds = {fault.partition(".")[0] for each in histories for fault in each.faults}
    return (
        _table(("Mesh", "Histories", "Clients", "Faults", "Failed histories", "Missed times"), rows)
        + f"\n\n- Kinds of fault: {len(kinds)}\n"
        + f"- Seeds: {_seeds(histories)}\n"
        + f"- Latest fresh seeds in a row without a failure: {len(clean)}"
        + (f", on the product code of commit {clean[0].source.product}" if clean else "")
    )


def _seeds(histories: Iterable[HistorySummary]) -> str:
    seeds = sorted({int(it[1]) for each in histories if (it := re.fullmatch(r"seed-(\d+)", each.name))})
    runs = ([seed for _, seed in run] for _, run in groupby(enumerate(seeds), lambda it: it[1] - it[0]))
    return ", ".join(f"{run[0]} to {run[-1]}" if run[1:] else str(run[0]) for run in runs) or "none"


def _limits(histories: Iterable[HistorySummary]) -> str:
    counts = Counter(dict.fromkeys((*LIMITS, UNTIMED), 0))
    for each in histories:
        counts.update(each.limits)
    return _table(("Excused limit", "Clients"), counts.most_common())


def _table(heads: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    def line(cells: Sequence[object]) -> str:
        return f"| {' | '.join(f'{each:,}' if isinstance(each, int) else str(each) for each in cells)} |"

    lines = list(map(line, rows))
    return "\n".join((line(heads), "|---" * len(heads) + "|", *lines)) if lines else "No run is recorded."
