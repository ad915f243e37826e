"""Compares a client's goal with its phase, and names the steps that are safe now. No IO."""

import math
from collections.abc import Iterator
from itertools import product

from gossipsa.backends.reconciler.blocks import Blocks
from gossipsa.backends.reconciler.entry import (
    Absent,
    Active,
    CutOff,
    Empty,
    Entry,
    Forwarding,
    KernelOnly,
    Passive,
    Serving,
    Staged,
    Step,
    Suspended,
    Unknown,
)

REKEYS_MAX = 3
"""charon repeats each rekey that a client refuses for ever, so the requests are limited."""

_TOWARDS_GOAL: dict[tuple[type, type], Step] = {
    (Staged, Empty): Step.INSTALL,
    (Staged, Unknown): Step.INSTALL,
    (Serving, KernelOnly): Step.IMPORT,
    (Serving, Suspended): Step.IMPORT,
    (Serving, Passive): Step.ACTIVATE,
    (Absent, Unknown): Step.CUT_OFF,
    (Absent, CutOff): Step.CLEAR,
}
_UNBLOCKED = {(Absent, Empty), *product((Forwarding, Serving), (KernelOnly, Passive, Active))}
"""The goals and phases that need no block."""
_IN_BACKGROUND = (None, Step.IMPORT, Step.INSPECT, Step.REPLACE_KEYS)


def steps_for(entry: Entry, blocks: Blocks) -> Iterator[Step]:
    """Yield steps, the most pressing first. The loop takes the first that is not waiting for a retry."""
    goal, phase = type(entry.goal), type(entry.phase)
    request = entry.order.request if entry.order else None
    if request in (Step.CLOSE_WINDOW, Step.BLOCK):
        yield request
    if (goal, phase) in _UNBLOCKED:
        if entry.moves:
            yield Step.RENUMBER
        if entry.has_stale_routes or may_unblock(entry, blocks):
            yield Step.FORWARD
    if goal is Serving and phase is KernelOnly and entry.is_suspect:
        yield Step.INSPECT
    if (step := _TOWARDS_GOAL.get((goal, phase))) is not None:
        yield step
    if request is not None:
        yield request
    if phase is Active and entry.goal == Serving():
        if entry.is_suspect:
            yield Step.INSPECT
        if entry.unusable and entry.failures(Step.REPLACE_KEYS) <= REKEYS_MAX:
            yield Step.REPLACE_KEYS


def may_unblock(entry: Entry, blocks: Blocks) -> bool:
    """Tell whether a client has a block that it no longer needs."""
    goal = entry.goal
    if not blocks.has(entry) or (type(goal), type(entry.phase)) not in _UNBLOCKED:
        return False
    if (isinstance(goal, Serving) and goal.stays_blocked) or blocks.awaits_earlier_imports(entry):
        return False
    # A packet would make an SA without numbers expire before its rekey. But the client's other CHILD_SAs do
    # not wait for ever. Without any CHILD_SA, there is no policy against clear text.
    return not entry.unusable or (
        entry.failures(Step.REPLACE_KEYS) > REKEYS_MAX and bool(entry.state.children)
    )


def can_wait(entry: Entry, step: Step) -> bool:
    """Tell whether a step should yield to takeovers, because the client has traffic and needs no more."""
    phase = entry.phase
    if step is Step.IMPORT and isinstance(phase, KernelOnly):
        progress = phase.importing
        return not (
            progress.requests or progress.restores or progress.goes_first or entry.order or entry.unusable
        )
    if step is Step.ACTIVATE and isinstance(phase, Passive):
        return phase.importing is None and entry.goal == Serving() and not entry.unusable
    return False


def has_request(entry: Entry) -> bool:
    """True if one of the client's IKE requests waits for its import."""
    importing = entry.phase.importing if isinstance(entry.phase, KernelOnly | Passive) else None
    return importing is not None and bool(importing.requests)


def urgency(entry: Entry) -> float:
    """Sorts imports: clients without traffic first, and then those whose request has waited longest."""
    if not isinstance(entry.phase, KernelOnly) or entry.unusable:
        return -math.inf
    importing = entry.phase.importing
    return importing.asked_s if importing.requests else math.inf


def delays_answer(entry: Entry, step: Step | None) -> bool:
    """Tell whether the current effect is unfinished while this step is due."""
    assert entry.order is not None
    return entry.order.request is not None or step not in _IN_BACKGROUND


def retry_delay_s(step: Step, failures: int) -> float:
    first_s = 2.0 if step is Step.REPLACE_KEYS else 0.25
    return min(first_s * 2.0 ** min(failures - 1, 8), 2.0 if step is Step.IMPORT else 30.0)
