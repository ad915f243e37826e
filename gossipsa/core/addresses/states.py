"""What a gateway does about one service address, as a table.

    elsewhere   another gateway holds it, or nobody, and nothing is to be done
    watched     its holder is suspected or dead: IKE daemons are asked there for a sign of life
    asked       nobody has answered so far, and it is our turn: the other takers are asked too
    taking      the host gets the address
    held        clients reach us there
    leaving     the host gives the address up
    yielded     another gateway is at it, or we could not take it

A pair that the table lacks changes nothing.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum


class AddressState(Enum):
    """Where an address stands with this gateway."""

    ELSEWHERE = "elsewhere"
    WATCHED = "watched"
    ASKED = "asked"
    TAKING = "taking"
    HELD = "held"
    LEAVING = "leaving"
    YIELDED = "yielded"


class AddressEvent(Enum):
    """What can happen to it."""

    DOUBTED = "doubted"
    """Its holder is suspected or dead; or it belongs here, and nobody holds it."""
    WELL = "well"
    """Its holder is alive after all."""
    SILENT = "silent"
    """Nobody has answered so far, neither there nor at its holder's own address, and it is our turn."""
    GRANTED = "granted"
    """Nobody has answered in time, neither us nor the other takers."""
    VETOED = "vetoed"
    """Somebody answers us, or another taker."""
    OUTBID = "outbid"
    """Another taker is at it."""
    CLAIMED = "claimed"
    """Another gateway holds it, under a higher epoch than any of ours."""
    TAKEN = "taken"
    FAILED = "failed"
    FOUND = "found"
    """The host had it when we started."""
    GIVEN = "given"
    """Its holder passes it on to us."""
    PASSED = "passed"
    """We pass it on."""
    LEFT = "left"
    DUE = "due"
    """Whoever was at it has had time enough."""


TRANSITIONS: Mapping[AddressState, Mapping[AddressEvent, AddressState]] = {
    AddressState.ELSEWHERE: {
        AddressEvent.DOUBTED: AddressState.WATCHED,
        AddressEvent.FOUND: AddressState.HELD,
        AddressEvent.GIVEN: AddressState.TAKING,
    },
    AddressState.WATCHED: {
        AddressEvent.WELL: AddressState.ELSEWHERE,
        AddressEvent.SILENT: AddressState.ASKED,
        AddressEvent.OUTBID: AddressState.YIELDED,
        AddressEvent.CLAIMED: AddressState.ELSEWHERE,
        AddressEvent.FOUND: AddressState.HELD,
        AddressEvent.GIVEN: AddressState.TAKING,
    },
    AddressState.ASKED: {
        AddressEvent.WELL: AddressState.ELSEWHERE,
        AddressEvent.GRANTED: AddressState.TAKING,
        AddressEvent.VETOED: AddressState.WATCHED,
        AddressEvent.OUTBID: AddressState.YIELDED,
        AddressEvent.CLAIMED: AddressState.ELSEWHERE,
        AddressEvent.GIVEN: AddressState.TAKING,
    },
    AddressState.TAKING: {
        AddressEvent.TAKEN: AddressState.HELD,
        AddressEvent.FAILED: AddressState.YIELDED,
        # What was begun may be done already.
        AddressEvent.WELL: AddressState.LEAVING,
        AddressEvent.CLAIMED: AddressState.LEAVING,
    },
    AddressState.HELD: {
        AddressEvent.CLAIMED: AddressState.LEAVING,
        AddressEvent.PASSED: AddressState.LEAVING,
    },
    AddressState.LEAVING: {
        AddressEvent.LEFT: AddressState.YIELDED,
    },
    AddressState.YIELDED: {
        AddressEvent.WELL: AddressState.ELSEWHERE,
        AddressEvent.CLAIMED: AddressState.ELSEWHERE,
        AddressEvent.DUE: AddressState.WATCHED,
        AddressEvent.GIVEN: AddressState.TAKING,
    },
}

OURS = frozenset({AddressState.TAKING, AddressState.HELD})
"""Clients of the address are to be served here."""
