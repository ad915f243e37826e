"""Runs a schedule, and tests its clients at the end."""

from dataclasses import replace
from typing import Any

from sim.campaigns.standard import run_schedule
from sim.checkers import Violation
from sim.faults.schedule import Schedule, parse_schedule
from sim.judge.causes import Cause, Causes
from sim.judge.fates import Fate
from sim.judge.reach import Reach
from sim.judge.repairs import repairs_in
from sim.life.entries import has_lifetimes
from sim.life.runner import run_life
from sim.scenarios.scenario import Outcome, with_fates


def play(text: str, seed: int = 1, **planted: Any) -> Outcome:
    """Run the text of a schedule, and find the fates. `planted` is as for `run_schedule`."""
    schedule = parse_schedule(text)
    if has_lifetimes(schedule):
        return run_life(schedule, seed, **planted)
    return with_fates(run_schedule(schedule, seed, **planted))


def judge(schedule: Schedule, seed: int, **planted: Any) -> tuple[Outcome, dict[str, Cause]]:
    """Like `play`, but a broken client or a repair is a violation, unless a known cause explains it.

    Returns:
        The outcome, and the cause for each client that is broken or was without service for too long.
    """
    if has_lifetimes(schedule):
        return run_life(schedule, seed, **planted), {}
    reach = Reach()
    evidence = Causes(schedule, reach)
    planted["make_watchers"] = (evidence.watch, *planted.get("make_watchers", ()))
    with reach.tapped(), evidence.tapped():
        outcome = with_fates(run_schedule(schedule, seed, **planted))
    cluster, fates = outcome.cluster, outcome.fates
    # A client that was told to reconnect is judged by the first session that it lost.
    clients = cluster.clients | {each.name: each for each in reversed(cluster.told_to_reconnect)}
    causes = evidence.excused | {
        name: Cause.UNKNOWN if fate is Fate.REVIVED else evidence.of(clients[name])
        for name, fate in fates.items()
        if fate.is_broken
    }
    violation = outcome.violation
    if lost := [f"{name}: {fates[name]}" for name, cause in causes.items() if cause is Cause.UNKNOWN]:
        violation = Violation("SessionsSurvive", cluster.clock.now_ns, ", ".join(lost))
    for repair in repairs_in(cluster.trace):
        name = reach.names[repair.client]
        # An alarm for a client that is really lost hides nothing.
        if violation is None and not repair.is_injected and not fates[name].is_broken:
            violation = Violation("RepairsAreExplained", repair.at_ns, f"{name}: {repair.symptom}")
    return replace(outcome, violation=violation), causes
