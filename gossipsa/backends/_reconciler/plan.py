"""Compares a client's goal with its phase, and names the steps that are safe now. No IO."""

from __future__ import annotations

from collections.abc import Iterator

from gossipsa.backends._reconciler.blocks import Blocks
from gossipsa.backends._reconciler.entry import (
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
HAS_SAS = (KernelOnly, Passive, Active)


def steps_for(entry: Entry, blocks: Blocks) -> Iterator[Step]:
    """Yield steps, the most pressing first. The loop takes the first that is not waiting for a retry."""
    goal, phase = entry.goal, entry.phase
    request = entry.order.request if entry.order else None
    if request is Step.CLOSE_WINDOW:
        yield request
    match goal, phase:
        case Absent(), Unknown():
            yield Step.CUT_OFF
        case Absent(), CutOff():
            yield Step.CLEAR
        case Staged(), Empty() | Unknown():
            yield Step.INSTALL
        case (Absent(), Empty()) | (Forwarding() | Serving(), KernelOnly() | Passive() | Active()):
            if entry.moves:
                yield Step.RENUMBER
            if entry.has_stale_routes or may_unblock(entry, blocks):
                yield Step.FORWARD
    match goal, phase:
        case Serving(), KernelOnly() | Suspended():
            if entry.is_suspect:
                yield Step.INSPECT
            yield Step.HAND_OVER
        case Serving(), Passive():
            yield Step.ACTIVATE
    if request is not None:
        yield request
    if isinstance(goal, Serving) and isinstance(phase, Active) and not goal.stays_blocked:
        if entry.is_suspect:
            yield Step.INSPECT
        if entry.unusable and entry.failures(Step.REPLACE_KEYS) <= REKEYS_MAX:
            yield Step.REPLACE_KEYS


def may_unblock(entry: Entry, blocks: Blocks) -> bool:
    """Tell whether a client has a block that it no longer needs."""
    if not blocks.has(entry) or blocks.awaits_earlier_imports(entry):
        return False
    match entry.goal:
        case Absent():
            return isinstance(entry.phase, Empty)
        case Forwarding() | Serving(stays_blocked=False) if isinstance(entry.phase, HAS_SAS):
            # A packet would make an SA without numbers expire before its rekey. But the client's other
            # CHILD_SAs do not wait for ever. Without any CHILD_SA, there is no policy against clear text.
            has_waited = entry.failures(Step.REPLACE_KEYS) > REKEYS_MAX and bool(entry.state.children)
            return not entry.unusable or has_waited
    return False


def can_wait(entry: Entry, step: Step) -> bool:
    """Tell whether a step should yield to takeovers, because the client has traffic and needs no more."""
    phase = entry.phase
    if step is Step.HAND_OVER and isinstance(phase, KernelOnly):
        return not (phase.hand_over.requests or phase.hand_over.restores or entry.order or entry.unusable)
    if step is Step.ACTIVATE and isinstance(phase, Passive):
        return phase.hand_over is None and entry.goal == Serving() and not entry.unusable
    return False


def delays_answer(entry: Entry, step: Step | None) -> bool:
    """Tell whether the current effect is unfinished while this step is due."""
    assert entry.order is not None
    return entry.order.request is not None or step not in (
        None,
        Step.HAND_OVER,
        Step.INSPECT,
        Step.REPLACE_KEYS,
    )


def retry_delay_s(step: Step, failures: int) -> float:
    first_s = 2.0 if step is Step.REPLACE_KEYS else 0.25
    return min(first_s * 2.0 ** min(failures - 1, 8), 2.0 if step is Step.HAND_OVER else 30.0)
