"""The results of this version. They are committed, so that runs on several machines and days add up."""

import re
import subprocess
from collections import Counter
from collections.abc import Iterable
from functools import cache
from pathlib import Path

import msgspec

from gossipsa import __version__
from sim.campaigns.results import CampaignSummary, Summary
from tests import resume
from tests.lab.acceptance.chaos.summary import HistorySummary

LEDGER = Path(__file__).with_name(f"{__version__}.jsonl")
UNFINISHED = LEDGER.with_name(f"{__version__}-unfinished")
"""Each test's result for the suites that still have work, from which `tests/run` resumes in another clone."""
FILES = "files of `pytest --record` or `sim campaign --record`, or the lab's summaries.jsonl"


class SuiteSummary(Summary):
    name: str
    commits: list[str]
    outcomes: dict[str, int]
    is_finished: bool

    @property
    def tests(self) -> int:
        return sum(self.outcomes.values())


Entry = SuiteSummary | CampaignSummary | HistorySummary


def read(file: Path) -> list[Entry]:
    """Read summaries, or a file of `pytest --record`. Raises OSError or ValueError."""
    if file.suffix == ".jsonl" or file.read_bytes().startswith(b"{"):
        lines = enumerate(file.read_bytes().splitlines(), 1)
        return [_decode(line, number) for number, line in lines if line.strip()]
    if not (results := resume.read(file).values()) and not resume.unfinished(file).exists():
        raise ValueError(f"it has no results. Name {FILES}")
    suite = SuiteSummary(
        name=file.stem,
        commits=list(dict.fromkeys(each.commit for each in results)),
        outcomes=dict(Counter(each.outcome for each in results)),
        is_finished=not resume.unfinished(file).exists(),
    )
    return [suite]


def keep_if_unfinished(record: Path, suite: SuiteSummary, directory: Path = UNFINISHED) -> None:
    kept = directory / f"{suite.name}.results"
    if suite.is_finished and not suite.outcomes.get("failed"):
        kept.unlink(missing_ok=True)
    else:
        directory.mkdir(exist_ok=True)
        kept.write_bytes(record.read_bytes())


def _decode(line: bytes, number: int) -> Entry:
    try:
        return msgspec.json.decode(line, type=Entry)
    except msgspec.DecodeError as error:
        raise ValueError(f"{error}. Repair or delete line {number}") from None


def check(entry: Entry, *, kept: Iterable[Entry], added: Iterable[Entry]) -> None:
    """Raise ValueError if a result is of another version, or would replace a suite by a part of it."""
    for commit in entry.commits if isinstance(entry, SuiteSummary) else [entry.source.commit]:
        if (version := _version_at(commit)) not in (None, __version__):
            raise ValueError(f"commit {commit} is version {version}. Delete its results from the file")
    if not isinstance(entry, SuiteSummary):
        return
    if any(isinstance(it, SuiteSummary) and it.name == entry.name and it != entry for it in added):
        raise ValueError("another file has the same name. Join the two with cat")
    for it in kept:
        if isinstance(it, SuiteSummary) and it.name == entry.name and it.tests > entry.tests:
            raise ValueError(
                f"its {entry.tests} tests would replace {it.tests}. "
                f"Complete the run, or delete the line of `{it.name}` in {LEDGER}"
            )


@cache
def _version_at(commit: str) -> str | None:
    command = ["git", "show", f"{commit.removesuffix('-dirty')}:gossipsa/__init__.py"]
    shown = subprocess.run(command, cwd=LEDGER.parent, capture_output=True, text=True, check=False)
    return found[1] if (found := re.search(r'__version__ = "(.+)"', shown.stdout)) else None


def merged(entries: Iterable[Entry]) -> list[Entry]:
    """A repeated suite or campaign replaces its earlier result. Every run of a history counts."""

    def key(entry: Entry) -> tuple[object, ...]:
        if isinstance(entry, HistorySummary):
            return entry.name, entry.ended_s
        return (
            (entry.name,) if isinstance(entry, SuiteSummary) else (entry.kind, entry.first_seed, entry.seeds)
        )

    return list({key(each): each for each in entries}.values())
