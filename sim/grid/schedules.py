"""The dimensions of the grid. Its one client, `c1`, is connected to `g1`."""

import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import product

from sim.faults.schedule import Fault, Schedule, parse_schedule
from sim.grid.ends import ends_at

CLIENT = "c1"
FAULT_MS = 500
_SHORT_MS = 2_000
_LONG_MS = 6_000
"""Outlasts the switchover from a missing or hung charon."""
_DRAIN_MS = 9_000
_LULL_MS = 18_000
"""Outlasts all retransmissions of a redirect."""
METHODS = {"redirect": "", "lan": "0 service lan", "route": "0 service route", "tickets": "0 tickets 0"}
_STAYING, _ENDED = ("busy", "phone"), ("ended", "ended-phone")
CLIENTS = (*_STAYING, *_ENDED)
"""A phone behaves like Android and has lulls. At a service address, it is behind a NAT.

The action of the other two is the end of the session. That phone sleeps, and so answers no DELETE.
"""
_OF_OWNERS = ("crash", "kill", "charon", "hang", "leave", "drain", "pause", "unplug")
_OF_STANDBYS = ("crash", "kill", "charon", "hang", "pause", "unplug")
_TARGET = "target-"
_FAULTS = {
    **{kind: f"{kind} g1 +{_SHORT_MS}" for kind in _OF_OWNERS},
    "cutoff": f"cutoff g1 all +{_SHORT_MS}",
    "switch": f"switch +{_SHORT_MS}",
    **{f"long-{kind}": f"{kind} g1 +{_LONG_MS}" for kind in ("crash", "charon", "hang", "unplug")},
    "long-switch": f"switch +{_LONG_MS}",
    **{f"standby-{kind}": f"{kind} g2 +{_LONG_MS}" for kind in _OF_STANDBYS},
    # The target's fault takes the place of the client's action.
    **{_TARGET + kind: f"drain g1 +{_DRAIN_MS}" for kind in _OF_STANDBYS},
}
_MOVES = (
    *(each for each in _OF_OWNERS if each != "drain"),
    "cutoff",
    "long-drain",
    "long-charon",
    "long-hang",
    "long-unplug",
    "failback",
)
"""The faults during which sessions are ended."""
_UNHEARD = "400 oneway g1 g2,g3 mesh,stream +1500"
REPAIRS = {
    **{f"corrupt-{kind}": f"corrupt c1 {kind}" for kind in ("encapsulation", "child", "deaf")},
    "late-ike-rekey": "pause g1 +1000; 700 rekey c1 ike",
    "late-child-rekey": "pause g1 +1000; 700 rekey c1 esp",
    "unheard-rekey": f"unplug g1 +1500; {_UNHEARD}; 420 rekey c1 esp",
    "unheard-nat": f"unplug g1 +1500; {_UNHEARD}; 420 roam c1 nat",
    "unheard-roam": f"crash g1 +1500; {_UNHEARD}; 420 roam c1",
    "lost-response": "charon g1 +200; 100 lose to c1 1; 400 rekey c1 ike",
}
"""The faults after which the client of a `lan` address is reinstalled, each for another reason."""
FAULTS = {
    **_FAULTS,
    "long-drain": f"drain g1 +{_DRAIN_MS}",
    "failback": "crash g1 +1000; 0 return 1000",
    **REPAIRS,
}
_BUSY_ACTIONS = (("rekey", (CLIENT, "ike")), ("rekey", (CLIENT, "esp")), ("roam", (CLIENT,)))
_NAT_ACTIONS = (("rebind", (CLIENT,)), ("roam", (CLIENT, "public")))
_AROUND_FAULT_MS = (-30, -10, 200)
_AROUND_MOVE_MS = (-25, -5, 10)
_FINE_MS = (-400, -100, *range(-60, 61, 10), 100, 200)


@dataclass(frozen=True, slots=True)
class Row:
    """The schedules that differ only in the action and its time."""

    method: str
    gateways: int
    fault: str
    client: str

    @property
    def schedule(self) -> Schedule:
        """The schedule without an action."""
        entries = [f"g{self.gateways} c1", METHODS[self.method], f"{FAULT_MS} {FAULTS[self.fault]}"]
        if self.fault in REPAIRS:
            entries += (f"0 quirk {CLIENT} host", f"0 quirk {CLIENT} no-dpd")
        if self.client.endswith("phone"):
            # Tickets need the client agent, which runs only beside strongSwan on Linux.
            quirks = ("no-dpd", "host") if self.method == "tickets" else ("android",)
            entries += (f"0 quirk {CLIENT} {quirk}" for quirk in quirks)
            if self._has_service_address:
                entries.append(f"0 quirk {CLIENT} nat")
            if self.fault.startswith(_TARGET) or self.ends_session:
                entries.append(f"0 sleep {CLIENT} +{_DRAIN_MS}")
        return parse_schedule("; ".join(entries))

    @property
    def ends_session(self) -> bool:
        return self.client in _ENDED

    def ends(self, events_ms: Sequence[int], *, is_fine: bool) -> list[tuple[Fault, ...]]:
        """Return the entries of each end, given the times of the events in the run without one."""
        gateways = [f"g{number}" for number in range(1, self.gateways + 1)]
        times = [each for each in events_ms if each >= FAULT_MS]
        return ends_at(times, CLIENT, gateways, is_awake=self.client == "ended", is_fine=is_fine)

    def seed(self, grid_seed: int) -> int:
        """Each row has its own seed, and so its own latencies and kind of client."""
        return grid_seed * 1_000 + zlib.crc32(f"{self.method} g{self.gateways} {self.fault}".encode()) % 1_000

    def actions(self, moved_ms: int | None, *, is_fine: bool) -> list[Fault]:
        """Return each action at each time, the earliest first.

        Races last about one round trip, so the times lie around the fault and around the recovery from it.

        Args:
            moved_ms: when the client first moves if there is no action; None if it stays.
        """
        repair_ms = max(fault.at_ms + fault.lasts_ms for fault in self.schedule.faults)
        recovery_ms = repair_ms if moved_ms is None else moved_ms
        times = {FAULT_MS + each for each in _AROUND_FAULT_MS}
        times |= {recovery_ms + each for each in _AROUND_MOVE_MS}
        if is_fine:
            times |= {at_ms + each for at_ms in (FAULT_MS, recovery_ms, repair_ms) for each in _FINE_MS}
        if self.fault.startswith(_TARGET):
            kind, targets = self.fault.removeprefix(_TARGET), range(2, self.gateways + 1)
            combinations = product(sorted(times), targets, (_SHORT_MS // 2, _LONG_MS))
            return [Fault(at_ms, kind, (f"g{number}",), lasts_ms) for at_ms, number, lasts_ms in combinations]
        if self.client == "busy":
            return [Fault(at_ms, *action) for at_ms in sorted(times) for action in _BUSY_ACTIONS]
        return self._phone_actions(sorted(times) if is_fine else [FAULT_MS - 10, recovery_ms - 5])

    @property
    def _has_service_address(self) -> bool:
        return "service" in METHODS[self.method]

    def _phone_actions(self, times: list[int]) -> list[Fault]:
        actions = [Fault(0, lull, (CLIENT,), _LULL_MS) for lull in ("sleep", "idle", "receive")]
        if self._has_service_address:
            actions.append(Fault(0, "sleep", (CLIENT, "rebind"), _LULL_MS))
        for at_ms in times:
            actions.append(Fault(at_ms, "sleep", (CLIENT,), _LONG_MS))
            if self._has_service_address:
                actions += (Fault(at_ms, *action) for action in _NAT_ACTIONS)
        return actions


ROWS = tuple(
    Row(*each)
    for each in (
        *product(METHODS, (2, 3), _FAULTS, _STAYING),
        *product(METHODS, (2, 3), _MOVES, _ENDED),
        *product(("lan",), (2, 3), REPAIRS, ("ended",)),
    )
)
