"""The results of this version. They are committed, so that runs on several machines and days add up."""

from collections import Counter
from collections.abc import Iterable
from pathlib import Path

import msgspec

from gossipsa import __version__
from sim.results import CampaignSummary, Summary
from tests import resume
from tests.lab.acceptance.chaos.summary import HistorySummary

LEDGER = Path(__file__).with_name(f"{__version__}.jsonl")


class SuiteSummary(Summary):
    name: str
    commits: list[str]
    outcomes: dict[str, int]
    is_finished: bool


Entry = SuiteSummary | CampaignSummary | HistorySummary


def read(file: Path) -> list[Entry]:
    """Read summaries, or a file of `pytest --record`. Raises OSError or ValueError."""
    if file.suffix == ".jsonl" or file.read_bytes().startswith(b"{"):
        return msgspec.json.Decoder(Entry).decode_lines(file.read_bytes())
    if not (results := resume.read(file).values()):
        raise ValueError("it has no results")
    suite = SuiteSummary(
        name=file.stem,
        commits=list(dict.fromkeys(each.commit for each in results)),
        outcomes=dict(Counter(each.outcome for each in results)),
        is_finished=not resume.unfinished(file).exists(),
    )
    return [suite]


def merged(entries: Iterable[Entry]) -> list[Entry]:
    """A repeated suite or campaign replaces its earlier result. Every run of a history counts."""

    def key(entry: Entry) -> tuple[object, ...]:
        if isinstance(entry, HistorySummary):
            return entry.name, entry.ended_s
        return (
            (entry.name,) if isinstance(entry, SuiteSummary) else (entry.kind, entry.first_seed, entry.seeds)
        )

    return list({key(each): each for each in entries}.values())
