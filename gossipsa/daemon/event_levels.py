"""How much an event concerns the operator: docs/monitoring.md says what each of them means."""

from __future__ import annotations

import logging

ERRORS = frozenset(
    {
        # This gateway is out of the mesh: nobody takes its clients over, and it takes nobody's.
        "name-lost",
        "own-identity-refused",
        # The host could not send a packet.
        "redirect-unsent",
        "send-failed",
        # A bug in gossipsa.
        "request-failed",
    }
)
WARNINGS = frozenset(
    {
        "activation-failed",
        "address-clash",
        "address-contested",
        "address-failed",
        "addresses-not-kept",
        "adoption-failed",
        "answer-refused",
        "check-failed",
        "claim-refused",
        "claims-forged",
        "client-failed",
        "client-given-up",
        "client-held",
        "client-lost",
        "client-refused",
        "client-silent",
        "clients-immovable",
        "clients-left-behind",
        "clock-implausible",
        "coordinate-refused",
        "counters-unread",
        "effect-refused",
        "esp-offload-unusable",
        "fence-hit",
        "fence-refused",
        "gateway-expelled",
        "gateway-failed",
        "gateway-flapping",
        "gateway-half-dead",
        "identity-ends-soon",
        "identity-refused",
        "ike-daemon-stopped",
        "introduction-dropped",
        "lines-dropped",
        "mesh-unreachable",
        "message-refused",
        "message-too-long",
        "message-withheld",
        "messages-skipped",
        "metrics-failed",
        "move-refused",
        "name-clash",
        "no-lane",
        "owner-contested",
        "record-refused",
        "record-unusable",
        "rekey-overdue",
        "rekey-refused",
        "reload-refused",
        "restart-needed",
        "route-refused",
        "state-write-failed",
        "stream-accept-failed",
        "stream-refused",
        "stream-stuck",
        "takeover-vetoed",
        "trust-list-refused",
        "unblock-refused",
        "undo-incomplete",
        "updates-refused",
    }
)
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
"""An event that nobody has listed is told by its name."""
REPEATED = frozenset(
    {
        "answer-refused",
        "request-failed",
        "claim-refused",
        "coordinate-refused",
        "identity-refused",
        "introduction-dropped",
        "message-refused",
        "record-refused",
        "stream-refused",
        "trust-list-refused",
        "updates-refused",
    }
)
"""Others cause these, as often as they like: a gateway that was expelled and does not know, for example."""


def level_of(event: str) -> int:
    """As the `logging` module numbers them: ERROR, WARNING, or INFO for what happens in a healthy mesh."""
    if event in ERRORS:
        return logging.ERROR
    return logging.WARNING if event in WARNINGS or event.endswith(_WARNING_ENDINGS) else logging.INFO
