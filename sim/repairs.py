"""Lists each use of the backstop in a run, so that it hides no bug."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from gossipsa.daemon._events.event_catalogue import WARNINGS
from sim.trace import Note, Trace


class Repair(NamedTuple):
    symptom: str
    is_injected: bool
    """True if a corruption of that client awaits its repair, or a firewall rule drops its gateway's ESP."""
    client: str
    """The start of the client ID."""
    at_ns: int


def repairs_in(trace: Trace) -> tuple[Repair, ...]:
    corrupted, repairs = set(), []
    for note, event, detail, client in _events(trace):
        if event == "corrupted" or (event, detail) == ("drops_esp", "True"):
            corrupted.add(client or note.node)
        elif event in ("client-served-again", "drops_esp"):
            corrupted.discard(client or note.node)
        elif event == "client-not-served":
            repairs.append(Repair(detail, bool(corrupted & {client, note.node}), client, note.at_ns))
    return tuple(repairs)


def is_corruption_reported(trace: Trace, name: str) -> bool:
    """Return whether a client's corruption was followed by a warning about it, and by no repair."""
    corrupted, is_reported = None, False
    for _, event, detail, client in _events(trace):
        if event == "corrupted" and detail.endswith(f" of {name}"):
            corrupted = client
        elif client == corrupted and event == "client-served-again":
            corrupted, is_reported = None, False
        elif client == corrupted and event in WARNINGS:
            is_reported = True
    return is_reported


def _events(trace: Trace) -> Iterator[tuple[Note, str, str, str]]:
    """Yield each note with its event, detail and client ID."""
    for note in trace.notes:
        text, _, client = note.text.partition(" client=")
        event, _, detail = text.partition(" ")
        yield note, event, detail, client
