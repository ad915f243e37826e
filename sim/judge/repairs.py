"""Lists each use of the backstop in a run, so that it hides no bug."""

from collections.abc import Iterator
from typing import NamedTuple

from gossipsa.core.failover.repair.symptoms import Symptom
from gossipsa.daemon.events.event_catalogue import WARNINGS
from sim.engine.trace import Note, Trace
from sim.engine.virtual_clock import SECOND_NS
from sim.world.client import Client
from sim.world.habits import REFUSING_REKEYS

_ID_REPAIR_NS = 20 * SECOND_NS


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


def is_beyond_repair(trace: Trace, client: Client) -> bool:
    """Return whether gossipsa has warned about a corrupted client that it cannot be expected to repair.

    That holds if a restart or a move came before the repair, or if the symptom has no repair. A wrong message
    ID causes no warning, and needs none if a restart of gossipsa has hidden charon's unanswered request.
    """
    incurable = {
        Symptom.DELETED,
        *([Symptom.BELOW_WINDOW] if client.session.quirks & REFUSING_REKEYS else ()),
    }
    corrupted, gateway, is_reported, is_hindered = None, "", False, False
    hidden_until_ns = 0
    for note, event, detail, about in _events(trace):
        if event == "corrupted" and detail.endswith(f" of {client.name}"):
            corrupted, gateway = about, note.node
            hidden_until_ns = note.at_ns + _ID_REPAIR_NS if detail.startswith("id ") else 0
        elif about == corrupted and event == "client-served-again":
            corrupted, is_reported, is_hindered = None, False, False
        elif about == corrupted and event in WARNINGS:
            is_reported = True
            is_hindered |= detail in incurable
        elif corrupted is not None:
            is_reported |= (note.node, event) == (gateway, "gossipsa-killed") and note.at_ns < hidden_until_ns
            is_hindered |= note.node == gateway and event in ("gossipsa-killed", "ike-daemon-killed")
            is_hindered |= note.node == client.name and event == "moved"
    return is_reported and is_hindered


def _events(trace: Trace) -> Iterator[tuple[Note, str, str, str]]:
    """Yield each note with its event, detail and client ID."""
    for note in trace.notes:
        text, _, client = note.text.partition(" client=")
        event, _, detail = text.partition(" ")
        yield note, event, detail, client
