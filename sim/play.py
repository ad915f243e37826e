"""Runs a schedule, and tests its clients at the end."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from sim.checkers import Violation
from sim.life.entries import has_lifetimes
from sim.life.runner import run_life
from sim.reach import Cause, Reach
from sim.scenarios.scenario import Outcome, with_fates
from sim.schedule import Schedule, parse_schedule
from sim.standard import run_schedule


def play(text: str, seed: int = 1, **planted: Any) -> Outcome:
    """Run the text of a schedule, and find the fates. `planted` is as for `run_schedule`."""
    schedule = parse_schedule(text)
    if has_lifetimes(schedule):
        return run_life(schedule, seed, **planted)
    return with_fates(run_schedule(schedule, seed, **planted))


def judge(schedule: Schedule, seed: int, **planted: Any) -> tuple[Outcome, dict[str, Cause]]:
    """Like `play`, but a lost session is a violation, unless the client's newest keys reached no survivor.

    Returns:
        The outcome, and what became of each broken client's keys.
    """
    if has_lifetimes(schedule):
        return run_life(schedule, seed, **planted), {}
    reach = Reach()
    with reach.tapped():
        outcome = with_fates(run_schedule(schedule, seed, **planted))
    cluster, fates = outcome.cluster, outcome.fates
    # A client that was told to reconnect is judged by the first session that it lost.
    clients = cluster.clients | {each.name: each for each in reversed(cluster.told_to_reconnect)}
    causes = {name: reach.cause(clients[name]) for name, fate in fates.items() if fate.is_broken}
    has_several = sum(each.lasts_ms > 0 for each in schedule.faults) > 1
    avoidable = (Cause.RACE,) if has_several else (Cause.RACE, Cause.TIMEOUT)
    lost = [name for name, cause in causes.items() if cause in avoidable]
    if lost:
        text = ", ".join(f"{name}: {fates[name]}" for name in lost)
        outcome = replace(outcome, violation=Violation("SessionsSurvive", cluster.clock.now_ns, text))
    return outcome, causes
