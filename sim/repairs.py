"""Lists each use of the backstop in a run, so that it hides no bug."""

from __future__ import annotations

from typing import NamedTuple

from sim.trace import Trace


class Repair(NamedTuple):
    symptom: str
    is_injected: bool
    """True if the run has corrupted that client before, or has set a firewall rule."""


def repairs_in(trace: Trace) -> tuple[Repair, ...]:
    corrupted, repairs = set(), []
    for note in trace.notes:
        text, _, client = note.text.partition(" client=")
        event, _, detail = text.partition(" ")
        if event in ("corrupted", "drops_esp"):
            corrupted.add(client or note.node)
        elif event == "client-not-served":
            repairs.append(Repair(detail, bool(corrupted & {client, note.node})))
    return tuple(repairs)
