"""Runs many seeds on several processes, then shrinks and saves the schedules that fail."""

import gc
import multiprocessing
import os
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from sim.campaigns.marks import watched
from sim.campaigns.rates import compare
from sim.campaigns.results import CampaignSummary, Source
from sim.campaigns.standard import draw_schedule
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.schedule import Schedule
from sim.faults.shrink import shrink
from sim.judge.causes import Cause
from sim.judge.fates import Fate, summarise
from sim.judge.play import judge
from sim.judge.timeline import draw_timeline

_SEEDS_A_TASK = 4
_say = partial(print, flush=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The result of one seed."""

    seed: int
    simulated_ns: int
    checker: str | None
    """The name of the checker that found a violation, if any."""
    violation: str
    reproduction: str
    fates: Mapping[str, Fate]
    """By client. Empty if a checker has cut the run short."""
    causes: Mapping[str, Cause]
    """By client that is broken, or was excused by a checker."""


@contextmanager
def _no_garbage_looked_for() -> Iterator[None]:
    """Defer garbage collection to the end of a seed. This saves a tenth of its run time."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()
        gc.collect()


type Draw = Callable[[int], Schedule]
"""A deterministic function from a seed to its schedule."""


def run_seed(seed: int, *, draw: Draw = draw_schedule, without: str | None = None) -> Result:
    """Draws and runs the schedule of a seed."""
    with _no_garbage_looked_for(), watched((), without=without):
        outcome, causes = judge(draw(seed), seed)
    return Result(
        seed=seed,
        simulated_ns=outcome.cluster.clock.now_ns,
        checker=outcome.violation.checker if outcome.violation is not None else None,
        violation=str(outcome.violation or ""),
        reproduction=outcome.reproduction,
        fates=outcome.fates,
        causes=causes,
    )


def run_seeds(
    seeds: Iterable[int],
    *,
    jobs: int,
    seconds_max: float | None = None,
    draw: Draw = draw_schedule,
    without: str | None = None,
) -> Iterator[Result]:
    """Run seeds on `jobs` processes until the time is up, and yield results as they finish."""
    started_s = time.monotonic()
    run = partial(run_seed, draw=draw, without=without)

    def remaining() -> Iterator[int]:
        for seed in seeds:
            if seconds_max is not None and time.monotonic() - started_s > seconds_max:
                return
            yield seed

    if jobs == 1:
        yield from map(run, remaining())
        return
    with multiprocessing.Pool(jobs) as pool:
        # The pool consumes its whole input at once, so a time limit requires small batches.
        if seconds_max is None:
            yield from pool.imap_unordered(run, seeds, chunksize=_SEEDS_A_TASK)
            return
        waiting = remaining()
        while batch := [seed for seed, _ in zip(waiting, range(_SEEDS_A_TASK * jobs), strict=False)]:
            yield from pool.imap_unordered(run, batch)


def shrink_seed(schedule: Schedule, seed: int, checker: str, *, runs_max: int = 150) -> Schedule:
    """Return the shortest schedule found that still fails the same checker."""

    def fails(candidate: Schedule) -> bool:
        violation = judge(candidate, seed)[0].violation
        return violation is not None and violation.checker == checker

    return shrink(schedule, fails, runs_max=runs_max)


def campaign(
    seeds: Iterable[int],
    *,
    jobs: int,
    seconds_max: float | None = None,
    shrunk_max: int = 1,
    keep: Path | None = None,
    draw: Draw = draw_schedule,
    without: str | None = None,
    say: Callable[[str], None] = _say,
    kind: str = "standard",
    record: Path | None = None,
) -> int:
    """Run a campaign and print its progress.

    Args:
        shrunk_max: how many failing seeds to shrink.
        keep: a directory for the shrunk schedules, in the format of `tests/sim/test_kept.py`.
        without: a mark whose statement is skipped: see marks.py.
        record: a file to which the summary is appended.

    Returns:
        The number of failed seeds.
    """
    started_s = time.monotonic()
    source, simulated_ns = Source.current(), 0
    done: list[int] = []
    failed: list[Result] = []
    fates: list[Fate] = []
    excused, struck = 0, Counter[Cause]()
    for result in run_seeds(seeds, jobs=jobs, seconds_max=seconds_max, draw=draw, without=without):
        done.append(result.seed)
        simulated_ns += result.simulated_ns
        fates += result.fates.values()
        if known := {name: cause for name, cause in result.causes.items() if cause is not Cause.UNKNOWN}:
            excused += len(known.keys() & result.fates.keys())
            struck.update(set(known.values()))
            named = ", ".join(
                f"{name}: {result.fates.get(name, 'no fate')} ({known[name]})" for name in known
            )
            say(f"seed {result.seed} EXCUSED {named}\n  again: {result.reproduction}")
        if result.checker is not None:
            failed.append(result)
            say(f"seed {result.seed} VIOLATED {result.violation}\n  again: {result.reproduction}")
    took_s = time.monotonic() - started_s
    speed = simulated_ns / SECOND_NS / max(took_s, 1e-9)
    say(
        f"{kind} campaign: {len(done)} seeds, {len(failed)} violations, {took_s:.1f} s on {jobs} of "
        f"{os.cpu_count()} cores, {simulated_ns / SECOND_NS:.0f} s simulated ({speed:.0f} a second)"
    )
    say(summarise(fates) + (", without those of runs that were cut short" if failed else ""))
    for line in compare(kind, len(done), struck):
        say(line)
    failed.sort(key=lambda result: result.seed)
    if record is not None and done:
        CampaignSummary(
            source=source,
            kind=kind,
            first_seed=min(done),
            seeds=len(done),
            violations={each.seed: str(each.checker) for each in failed},
            clients=len(fates),
            excused=excused,
            lost=sum(each.is_broken and each is not Fate.REVIVED for each in fates),
            causes={cause.name: struck[cause] for cause in Cause if struck[cause]},
        ).append_to(record)
    for result in failed[:shrunk_max]:
        with watched((), without=without):
            say("\n".join(_explained(result, draw(result.seed), keep)))
    if failed:
        say("failing seeds: " + " ".join(f"{result.seed}:{result.checker}" for result in failed))
    return len(failed)


def _explained(result: Result, schedule: Schedule, keep: Path | None) -> Iterator[str]:
    assert result.checker is not None
    schedule = shrink_seed(schedule, result.seed, result.checker)
    yield f"\nseed {result.seed} after shrinking:"
    yield from draw_timeline(schedule, result.seed)
    if keep is not None:
        path = keep / f"{_words(result.checker)}_{result.seed}.schedule"
        path.write_text(f"{result.seed}: {schedule}\n")
        yield f"kept as {path}"


def _words(name: str) -> str:
    return "".join("_" + letter.lower() if letter.isupper() else letter for letter in name).lstrip("_")
