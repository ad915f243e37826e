"""The log level of each event, from the event catalogue."""

from __future__ import annotations

import logging

from gossipsa.daemon._events.event_catalogue import EVENTS

ERRORS = frozenset(name for name, kind in EVENTS.items() if kind.level == "error")
WARNINGS = frozenset(name for name, kind in EVENTS.items() if kind.level == "warning")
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
    """ERROR, WARNING, or INFO for what happens in a healthy mesh, as the `logging` module numbers them."""
    if event in ERRORS:
        return logging.ERROR
    is_warning = event in WARNINGS if event in EVENTS else event.endswith(_WARNING_ENDINGS)
    return logging.WARNING if is_warning else logging.INFO
