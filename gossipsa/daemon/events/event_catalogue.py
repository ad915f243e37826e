"""Every event that the daemon can report: its level, its meaning, and what the operator should do.

The log levels, the phrases in `gossipsa explain` and on the web page, and docs/reference/events.md all come
from this catalogue. Declare a new event in its feature's `feature.py`, or else in one of the `*_events`
modules. A test fails if the code reports an event that is not declared.
"""

import logging

from gossipsa.daemon.declarations import EventKind
from gossipsa.daemon.events import client_events, host_events, mesh_events
from gossipsa.daemon.features.registry import FEATURES

GROUPS: dict[str, tuple[EventKind, ...]] = {
    "Gateways and the mesh": mesh_events.MEMBERSHIP,
    "Mesh identities and trust": mesh_events.TRUST,
    "Mesh traffic": mesh_events.MESH_TRAFFIC,
    "Clients and their copies": client_events.REPLICATION,
    "Failover": client_events.FAILOVER,
    "Planned moves": client_events.PLANNED_MOVES,
    "Sequence numbers and rekeying": client_events.SEQUENCE_NUMBERS,
    "Service addresses": host_events.SERVICE_ADDRESSES,
    "charon and the kernel": host_events.HOST,
    "The daemon": host_events.DAEMON,
    **{feature.title: feature.events for feature in FEATURES if feature.events},
}
"""By heading in the reference."""
EVENTS = {kind.name: kind for group in GROUPS.values() for kind in group}

ERRORS = frozenset(name for name, kind in EVENTS.items() if kind.level == "error")
WARNINGS = frozenset(name for name, kind in EVENTS.items() if kind.level == "warning")
_LEVELS = logging.getLevelNamesMapping()
_WARNING_ENDINGS = (
    "dropped",
    "failed",
    "hit",
    "incomplete",
    "late",
    "refused",
    "stopped",
    "unread",
    "unusable",
)
"""Classifies events that are not in the catalogue, such as those of a gateway with a newer version."""
REPEATED = frozenset(name for name, kind in EVENTS.items() if kind.is_repeated)
"""Events that other hosts can cause at any rate, such as an expelled gateway that keeps sending."""


def level_of(event: str) -> int:
    """The event's level, as the `logging` module numbers it."""
    if event in EVENTS:
        return _LEVELS[EVENTS[event].level.upper()]
    return logging.WARNING if event.endswith(_WARNING_ENDINGS) else logging.INFO
