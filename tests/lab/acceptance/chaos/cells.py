"""Writes cells of the fault matrix as histories, in which each fault meets each kind of client."""

import math
from collections.abc import Iterator, Sequence

from tests.lab.acceptance.chaos.history import History
from tests.lab.acceptance.matrix.faults import CELLS, STANDBY, Cell

CHAIN_MAX = 10
"""So many cells share the cost of booting a mesh and starting its clients."""
_CLIENTS = {
    "pair": (
        "laptop",
        "refuser no-mobike refuses-rekeys",
        "screen public initiator-only",
        "tablet no-mobike initiator-only",
        "phone android",
        "mac apple",
    ),
    # The owner is the first site. The second has no clients, and no single fault strikes the third.
    "sites": ("laptop public", "office site public", "screen public", "witness public third"),
    "routed": (
        "laptop",
        "refuser no-mobike refuses-rekeys",
        "screen public initiator-only",
        "tablet no-mobike initiator-only",
        "phone android",
        "witness second",
        "host transport",
    ),
}
LAYOUTS = tuple(_CLIENTS)


def chains(layout: str, cells: Sequence[str]) -> dict[str, History]:
    """Return histories that play each cell once, by their names.

    Neighbouring rows go to different histories, because a link that fails again soon is held down longer.
    """
    count = math.ceil(len(cells) / CHAIN_MAX)
    return {f"{layout}-cells-{index + 1}": of_cells(layout, cells[index::count]) for index in range(count)}


def of_cells(layout: str, cells: Sequence[str]) -> History:
    lines = [f"layout {layout}", *(f"client {each}" for each in _CLIENTS[layout])]
    for name in cells:
        lines += ["", *_lines(layout, CELLS[name])]
    return History("\n".join(lines))


def _lines(layout: str, cell: Cell) -> Iterator[str]:
    fault = cell.fault
    if fault.is_unsafe:
        yield from ("predict", f"fault {cell.name}", "repair", "connect *")
        return
    yield "receive screen"
    if layout != "sites":
        yield from ("idle tablet", "sleep phone")
    if layout == "pair":
        yield "lose mac"
    if fault.predicted_as:
        yield "predict"
    yield from (f"fault {cell.name}", f"wait {fault.lasts_s:g}", "newcomer")
    if fault.name == "gossipsa-restart":
        # No replica is left, so a client is unprotected until it has new keys: see docs/limits.md.
        yield from ("wake phone", "wait 3", "connect refuser", "repair", "sleep phone")
    else:
        yield "repair"
    yield "newcomer"
    if layout == "routed":
        yield "failback"
    if layout != "sites":
        # The refuser reconnects, because one key does not last for all the moves.
        yield from ("new-port phone", "lose phone", "wake phone", "talk screen tablet", "wait 3")
        yield from ("rekey laptop screen tablet phone", "connect refuser", "wait 2")
    else:
        yield from ("talk screen", "wait 3")
        if fault.others_max_s or (fault.outage_max_s and cell.role != STANDBY):
            yield from ("rekey *", "wait 3", "connect *")
