"""The dimensions of the grid. Its one client, `c1`, is connected to `g1`."""

from __future__ import annotations

import zlib
from dataclasses import dataclass
from itertools import product

from sim.fault_kinds import as_shipped
from sim.schedule import Fault, Schedule, parse_schedule

CLIENT = "c1"
FAULT_MS, REPAIR_MS = 500, 2_500
METHODS = {
    "redirect": "",
    "lan": "0 service lan; 0 forward 64",
    "route": "0 service lan",
    "tickets": "0 tickets 0",
}
FAULTS = {
    **{kind: f"{kind} g1" for kind in ("crash", "kill", "charon", "leave", "drain", "pause", "unplug")},
    "cutoff": "cutoff g1 all",
}
ACTIONS = (
    ("rekey", (CLIENT, "ike")),
    ("rekey", (CLIENT, "esp")),
    ("roam", (CLIENT,)),
)
_AROUND_FAULT_MS = (-30, -10, 200)
_AROUND_MOVE_MS = (-25, -5, 10)
_FINE_MS = (-400, -100, *range(-60, 61, 10), 100, 200)


@dataclass(frozen=True, slots=True)
class Row:
    """The schedules that differ only in the client's action and its time."""

    method: str
    gateways: int
    fault: str

    def __str__(self) -> str:
        return f"{self.method} g{self.gateways} {self.fault}"

    @property
    def schedule(self) -> Schedule:
        """The schedule without an action."""
        fault = f"{FAULT_MS} {FAULTS[self.fault]} +{REPAIR_MS - FAULT_MS}"
        return as_shipped(parse_schedule(f"g{self.gateways} c1; {METHODS[self.method]}; {fault}"))

    def seed(self, grid_seed: int) -> int:
        """Each row has its own seed, and so its own latencies and kind of client."""
        return grid_seed * 1_000 + zlib.crc32(str(self).encode()) % 1_000


ROWS = tuple(Row(*each) for each in product(METHODS, (2, 3), FAULTS))


def actions(moved_ms: int | None, *, is_fine: bool) -> list[Fault]:
    """Return each action at each time, the earliest first.

    Races last about one round trip, so the times lie around the fault and around the recovery from it.

    Args:
        moved_ms: when the client first moves if it takes no action; None if it stays.
    """
    recovery_ms = REPAIR_MS if moved_ms is None else moved_ms
    times = {FAULT_MS + each for each in _AROUND_FAULT_MS} | {recovery_ms + each for each in _AROUND_MOVE_MS}
    if is_fine:
        times |= {at_ms + each for at_ms in (FAULT_MS, recovery_ms, REPAIR_MS) for each in _FINE_MS}
    return [Fault(at_ms, *action) for at_ms in sorted(times) for action in ACTIONS]
