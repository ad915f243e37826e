"""A planted bug, and the search for a seed that shows it."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from typing import Any

from sim.campaigns.standard import draw_schedule, run_schedule
from sim.faults.schedule import parse_schedule
from sim.scenarios import SCENARIOS
from sim.scenarios.scenario import Outcome, run

STANDARD = "standard"
"""A value of `Mutation.where` that selects the standard campaign."""
SEEDS_MAX = 24
_UNLESS_STATED = "0 defer off; 0 arm off; 0 timers short"
"""Most bugs are in the installation of a single client. Short timers let the checkers give up sooner."""

type Planted = Callable[[], AbstractContextManager[Mapping[str, Any]]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Mutation:
    """One bug."""

    name: str
    summary: str
    """What is wrong, in one line."""
    where: str
    """STANDARD, a schedule, or the name of a scenario. Only a schedule with `arm` and `defer` arms."""
    checker: str
    """The checker that is expected to find the bug first."""
    plant: Planted
    """A context manager that plants the bug, and yields extra arguments for `run`."""
    judge: Callable[..., tuple[Outcome, object]] | None = None
    """`sim.judge.play.judge`, for a bug that only it finds. `where` is then a schedule, run as written."""
    first_seed: int = 0
    """The seed at which the test starts, to keep it short. The table always starts at 0."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Finding:
    """The result of searching for a planted bug."""

    checker: str | None
    """The checker that found the bug; None if no seed showed it."""
    seeds: int
    """The number of seeds run."""
    violation: str


def search(mutation: Mutation, *, first_seed: int = 0, seeds_max: int = SEEDS_MAX) -> Finding:
    """Runs one seed after the other until a checker finds the bug."""
    with mutation.plant() as planted:
        for seed in range(first_seed, first_seed + seeds_max):
            violation = _run(mutation, seed, planted).violation
            if violation is not None:
                return Finding(
                    checker=violation.checker, seeds=seed - first_seed + 1, violation=str(violation)
                )
    return Finding(checker=None, seeds=seeds_max, violation="")


@contextmanager
def patched(owner: Any, name: str, value: object, **planted: Any) -> Iterator[Mapping[str, Any]]:
    """Replaces an attribute of a class or module for a while."""
    before = getattr(owner, name)
    setattr(owner, name, value)
    try:
        yield planted
    finally:
        setattr(owner, name, before)


@contextmanager
def planted(**arguments: Any) -> Iterator[Mapping[str, Any]]:
    """Plant a bug that only needs arguments for `run`, such as `make_driver`."""
    yield arguments


@contextmanager
def both(
    one: AbstractContextManager[Mapping[str, Any]], other: AbstractContextManager[Mapping[str, Any]]
) -> Iterator[Mapping[str, Any]]:
    """Two bugs at once."""
    with one as first, other as second:
        yield {**first, **second}


def _run(mutation: Mutation, seed: int, planted: Mapping[str, Any]) -> Outcome:
    where = mutation.where
    if mutation.judge is not None:
        return mutation.judge(parse_schedule(where), seed, **planted)[0]
    if where == STANDARD:
        return run_schedule(draw_schedule(seed), seed, **planted)
    if where in SCENARIOS:
        scenario = SCENARIOS[where].unarmed()
        return run(replace(scenario, cluster=scenario.cluster.with_short_timers()), seed, **planted)
    return run_schedule(parse_schedule(f"{where}; {_UNLESS_STATED}"), seed, **planted)
