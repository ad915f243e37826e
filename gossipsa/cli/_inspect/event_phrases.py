"""Events in words, for readers who do not know the event names."""

from __future__ import annotations

from gossipsa.daemon._events.event_catalogue import EVENTS


def phrase(event: str, gateway: str) -> str:
    """The event as a short phrase; its name if this version does not know the event."""
    if event not in EVENTS:
        return f"{event} {gateway}" if gateway else event
    return EVENTS[event].phrase.replace("{gateway}", gateway or "another gateway")
