"""The grid's ends of a session: each way to end one, at each event of a move or a repair."""

from collections.abc import Sequence

from sim.faults.ends import EVERYWHERE, ways_to_end
from sim.faults.schedule import Fault

_APART_MS = 4
"""Unless the grid is fine, events that follow each other this closely count as one."""
_LOST_BEFORE_MS = 300


def ends_at(
    events_ms: Sequence[int], client: str, gateways: Sequence[str], *, is_awake: bool, is_fine: bool
) -> list[tuple[Fault, ...]]:
    """Return the entries of each end, the earliest first.

    Args:
        events_ms: the milliseconds in which something happens if the session is not ended, in order.
    """
    times: list[int] = []
    for at_ms in events_ms:
        if is_fine:
            times += (at_ms - _LOST_BEFORE_MS, at_ms - 10, at_ms, at_ms + 1)
        elif not times or at_ms >= times[-1] + _APART_MS:
            times.append(at_ms + 1)
    ends: list[tuple[Fault, ...]] = []
    for number, at_ms in enumerate(sorted(set(times))):
        asked = gateways if is_fine else [gateways[number % len(gateways)]]
        for kind, *arguments in ways_to_end(client, asked):
            if is_fine or kind != "terminate" or EVERYWHERE in arguments:
                ends.append((Fault(at_ms, kind, tuple(arguments)),))
        if is_awake:
            # The IKE daemon still awaits the response when the event happens.
            early_ms = at_ms if is_fine else at_ms - _LOST_BEFORE_MS
            lose = Fault(early_ms, "lose", ("to", client, "1"))
            ends.append((lose, Fault(early_ms, "terminate", (client, "gently"))))
    return sorted(ends, key=lambda entries: entries[0].at_ms)
