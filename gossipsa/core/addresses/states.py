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


class State(Enum):
    """Where an address stands with this gateway."""

    ELSEWHERE = "elsewhere"
    WATCHED = "watched"
    ASKED = "asked"
    TAKING = "taking"
    HELD = "held"
    LEAVING = "leaving"
    YIELDED = "yielded"


class Event(Enum):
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


TRANSITIONS: Mapping[State, Mapping[Event, State]] = {
    State.ELSEWHERE: {
        Event.DOUBTED: State.WATCHED,
        Event.FOUND: State.HELD,
        Event.GIVEN: State.TAKING,
    },
    State.WATCHED: {
        Event.WELL: State.ELSEWHERE,
        Event.SILENT: State.ASKED,
        Event.OUTBID: State.YIELDED,
        Event.CLAIMED: State.ELSEWHERE,
        Event.FOUND: State.HELD,
        Event.GIVEN: State.TAKING,
    },
    State.ASKED: {
        Event.WELL: State.ELSEWHERE,
        Event.GRANTED: State.TAKING,
        Event.VETOED: State.WATCHED,
        Event.OUTBID: State.YIELDED,
        Event.CLAIMED: State.ELSEWHERE,
        Event.GIVEN: State.TAKING,
    },
    State.TAKING: {
        Event.TAKEN: State.HELD,
        Event.FAILED: State.YIELDED,
        # What was begun may be done already.
        Event.WELL: State.LEAVING,
        Event.CLAIMED: State.LEAVING,
    },
    State.HELD: {
        Event.CLAIMED: State.LEAVING,
        Event.PASSED: State.LEAVING,
    },
    State.LEAVING: {
        Event.LEFT: State.YIELDED,
    },
    State.YIELDED: {
        Event.WELL: State.ELSEWHERE,
        Event.CLAIMED: State.ELSEWHERE,
        Event.DUE: State.WATCHED,
        Event.GIVEN: State.TAKING,
    },
}

OURS = frozenset({State.TAKING, State.HELD})
"""Clients of the address are to be served here."""
