"""The summaries of test runs, one JSON line each, from which `python -m tests.report` makes its page."""

import subprocess
from pathlib import Path

import msgspec


class Source(msgspec.Struct, frozen=True):
    """The code that was tested. Uncommitted changes add "-dirty"."""

    commit: str
    product: str
    """The last commit that changed the product."""

    @classmethod
    def current(cls) -> Source:
        def last_commit(*paths: str) -> str:
            is_dirty = bool(_git("status", "--porcelain", "--untracked-files=no", *paths))
            commit = _git("log", "-1", "--abbrev=8", "--format=%h", *paths) or "unknown"
            return commit + "-dirty" * is_dirty

        return cls(last_commit(), last_commit("gossipsa", "packaging"))


def _git(*arguments: str) -> str:
    root = Path(__file__).parents[2]
    try:
        return subprocess.check_output(
            ["git", *arguments], cwd=root, text=True, stderr=subprocess.DEVNULL
        ).strip()
    except OSError, subprocess.CalledProcessError:
        return ""


class Summary(msgspec.Struct, tag=True, kw_only=True):
    def append_to(self, file: Path) -> None:
        with file.open("ab") as lines:
            lines.write(msgspec.json.encode(self) + b"\n")


class CampaignSummary(Summary):
    source: Source
    kind: str
    first_seed: int
    seeds: int
    violations: dict[int, str]
    """The checker, by seed."""
    clients: int
    """Of the runs that reached their end."""
    excused: int
    """The clients that a known cause has struck."""
    lost: int | None = None
    """The clients whose session is lost or unusable, whether or not they are excused."""
    causes: dict[str, int] = {}
    """By the name of each known cause: the number of runs in which it struck."""
