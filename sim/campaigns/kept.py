"""Regression schedules: each once found a bug, and lists the places in the core that it must reach.

A file has a line `SEED: SCHEDULE`, then one mark per line (`sim/campaigns/marks.py`). If a change to the
core makes a schedule miss its marks, `aim` finds another seed that reaches them.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import msgspec

from sim.campaigns.marks import watched
from sim.campaigns.standard import run_schedule
from sim.campaigns.standby import TakeoverPaths
from sim.checkers import Violation
from sim.engine.random_streams import RandomStreams
from sim.faults.schedule import Schedule, parse_schedule

KEPT = Path(__file__).parents[2] / "tests" / "sim" / "found"
SEEDS_TRIED = 12
_SHIFT_MS = 300
_say = partial(print, flush=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Kept:
    """One regression schedule file."""

    path: Path
    seed: int
    schedule: Schedule
    marks: tuple[str, ...]

    def write(self) -> None:
        lines = (f"{self.seed}: {self.schedule}", *self.marks)
        self.path.write_text("".join(f"{line}\n" for line in lines))


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """The result of running a regression schedule."""

    violation: Violation | None
    reproduction: str
    missed: tuple[str, ...]
    """The marks that the run did not reach."""
    paths: TakeoverPaths


def kept_schedules(folder: Path = KEPT) -> tuple[Kept, ...]:
    """Read all schedules in a folder. Raises ScheduleError or ValueError for a malformed file."""
    return tuple(_read(path) for path in sorted(folder.glob("*.schedule")))


def run_kept(kept: Kept, *, without: str | None = None) -> Run:
    """Run one regression schedule.

    Args:
        without: a mark whose statement is skipped during the run.
    """
    with watched(kept.marks, without=without) as reached:
        outcome = run_schedule(kept.schedule, kept.seed)
    return Run(
        violation=outcome.violation,
        reproduction=outcome.reproduction,
        missed=tuple(mark for mark in kept.marks if mark not in reached),
        paths=outcome.cluster.paths,
    )


def aim(kept: Kept) -> Kept | None:
    """Return the schedule with the next seed that passes and reaches all marks; None if none is found."""
    for seed in range(kept.seed + 1, kept.seed + 1 + SEEDS_TRIED):
        candidate = replace(kept, seed=seed)
        run = run_kept(candidate)
        if run.violation is None and not run.missed:
            return candidate
    return None


def draw_near_kept(seed: int) -> Schedule:
    """Draw a regression schedule with slightly shifted times, to find bugs related to the original one."""
    random = RandomStreams(seed).stream("near kept")
    kept = random.choice(kept_schedules()).schedule
    faults = [
        msgspec.structs.replace(fault, at_ms=max(0, fault.at_ms + random.randrange(-_SHIFT_MS, _SHIFT_MS)))
        for fault in kept.faults
    ]
    return Schedule(kept.gateways, kept.clients, tuple(sorted(faults, key=lambda fault: fault.at_ms)))


def look_through(
    schedules: tuple[Kept, ...],
    *,
    aims: bool = False,
    without: str | None = None,
    say: Callable[[str], None] = _say,
) -> int:
    """Run regression schedules and print each result.

    Args:
        aims: write a new seed into the file of a schedule that misses a mark.
        without: a mark whose statement is skipped. The schedules that then fail show what it is for.

    Returns:
        The number of schedules that missed a mark or found a violation.
    """
    wrong = 0
    for kept in schedules:
        run = run_kept(kept, without=without)
        found = f"VIOLATED {run.violation}" if run.violation is not None else "clean"
        if run.missed:
            found += f", misses {' and '.join(run.missed)}"
        aimed = aim(kept) if aims and run.missed and run.violation is None else None
        if aimed is not None:
            aimed.write()
            found += f": fixed with seed {aimed.seed}"
        wrong += run.violation is not None or bool(run.missed and aimed is None)
        say(f"{kept.path.stem}: {found}")
    say(f"{len(schedules)} schedules, {wrong} failed")
    return wrong


def _read(path: Path) -> Kept:
    first, *marks = path.read_text().splitlines()
    seed, text = first.split(":", 1)
    return Kept(path=path, seed=int(seed), schedule=parse_schedule(text.strip()), marks=tuple(marks))
