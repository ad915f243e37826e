"""The state machine of one service address on one gateway.

    elsewhere   another gateway holds the address, or none does, and there is nothing to do
    watched     the holder is suspected or dead, and we send liveness probes
    asked       no probe was answered so far and it is our turn, so we ask the other standbys
    taking      the host is adding the address
    held        clients reach us at the address
    leaving     the host is removing the address
    yielded     another gateway is taking the address, or we failed to take it

An event that is not listed for a state is ignored.
"""

from collections.abc import Mapping
from enum import Enum


class AddressState(Enum):
    """The state of a service address on this gateway. The module docstring describes each."""

    ELSEWHERE = "elsewhere"
    WATCHED = "watched"
    ASKED = "asked"
    TAKING = "taking"
    HELD = "held"
    LEAVING = "leaving"
    YIELDED = "yielded"


class AddressEvent(Enum):
    """The events that change an address's state."""

    DOUBTED = "doubted"
    """The holder is suspected or dead, or we want an address that has no holder."""
    WELL = "well"
    """The holder is alive after all."""
    SILENT = "silent"
    """No probe of the service address or the holder's own address was answered so far, and it is our turn."""
    GRANTED = "granted"
    """Neither our probes nor those of the other standbys were answered in time."""
    VETOED = "vetoed"
    """One of our probes, or one of another standby's, was answered."""
    OUTBID = "outbid"
    """Another standby is taking the address."""
    CLAIMED = "claimed"
    """Another gateway holds the address under a higher epoch than ours."""
    TAKEN = "taken"
    FAILED = "failed"
    FOUND = "found"
    """The address was on the host when we started."""
    GIVEN = "given"
    """The holder passes the address to us."""
    PASSED = "passed"
    """We pass the address to another gateway."""
    CUT_OFF = "cut off"
    """Our uplink is down and a standby has fallen silent, so that standby may be taking the address."""
    FORCED = "forced"
    """The operator makes us take the address."""
    LEFT = "left"
    DUE = "due"
    """The wait in the state YIELDED has ended."""


TRANSITIONS: Mapping[AddressState, Mapping[AddressEvent, AddressState]] = {
    AddressState.ELSEWHERE: {
        AddressEvent.DOUBTED: AddressState.WATCHED,
        AddressEvent.FOUND: AddressState.HELD,
        AddressEvent.GIVEN: AddressState.TAKING,
        AddressEvent.FORCED: AddressState.TAKING,
    },
    AddressState.WATCHED: {
        AddressEvent.WELL: AddressState.ELSEWHERE,
        AddressEvent.SILENT: AddressState.ASKED,
        AddressEvent.OUTBID: AddressState.YIELDED,
        AddressEvent.CLAIMED: AddressState.ELSEWHERE,
        AddressEvent.FOUND: AddressState.HELD,
        AddressEvent.GIVEN: AddressState.TAKING,
        AddressEvent.FORCED: AddressState.TAKING,
    },
    AddressState.ASKED: {
        AddressEvent.WELL: AddressState.ELSEWHERE,
        AddressEvent.GRANTED: AddressState.TAKING,
        AddressEvent.VETOED: AddressState.WATCHED,
        AddressEvent.OUTBID: AddressState.YIELDED,
        AddressEvent.CLAIMED: AddressState.ELSEWHERE,
        AddressEvent.GIVEN: AddressState.TAKING,
        AddressEvent.FORCED: AddressState.TAKING,
    },
    AddressState.TAKING: {
        AddressEvent.TAKEN: AddressState.HELD,
        AddressEvent.FAILED: AddressState.YIELDED,
        # The host may already have added the address, so it must be removed.
        AddressEvent.WELL: AddressState.LEAVING,
        AddressEvent.CLAIMED: AddressState.LEAVING,
    },
    AddressState.HELD: {
        AddressEvent.CLAIMED: AddressState.LEAVING,
        AddressEvent.PASSED: AddressState.LEAVING,
        AddressEvent.CUT_OFF: AddressState.LEAVING,
    },
    AddressState.LEAVING: {
        AddressEvent.LEFT: AddressState.YIELDED,
    },
    AddressState.YIELDED: {
        AddressEvent.WELL: AddressState.ELSEWHERE,
        AddressEvent.CLAIMED: AddressState.ELSEWHERE,
        AddressEvent.DUE: AddressState.WATCHED,
        AddressEvent.GIVEN: AddressState.TAKING,
        AddressEvent.FORCED: AddressState.TAKING,
    },
}

OURS = frozenset({AddressState.TAKING, AddressState.HELD})
"""The states in which this gateway is responsible for the address's clients."""
