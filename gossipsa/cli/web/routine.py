"""Decides which events the page hides by default."""

from gossipsa.status import Happening
from gossipsa.wire.sessions import STRANGER_REASON

_NOTABLE = frozenset(
    {
        "address-held",
        "address-kept",
        "address-vetoed",
        "clients-movable",
        "daemon-started",
        "drained",
        "draining",
        "drill-passed",
        "gateway-alive",
        "gateway-enrolled",
        "gateway-left",
        "gateway-restarted",
        "gateway-steady",
        "gateway-whole",
        "identity-renewed",
        "mesh-address-changed",
        "mesh-reached",
        "reloaded",
        "takeover-begun",
        "track-recovered",
        "trust-list-accepted",
        "undrained",
    }
)
"""The events below the level of a warning that change what an operator can rely on."""
_AFTER_A_START = (STRANGER_REASON, "unknown session", "old session", "superseded keys", "unsolicited answer")
"""Reasons for refusing a message that are normal while two gateways set up their session."""


def is_routine(event: Happening, level: str) -> bool:
    """True for a step of the protocol that needs no attention."""
    if event.event == "message-refused":
        return any(reason in event.detail for reason in _AFTER_A_START)
    return level in ("debug", "info") and event.event not in _NOTABLE
