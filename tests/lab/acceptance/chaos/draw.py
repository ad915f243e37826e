"""Writes histories: at random from a seed, or for one cell of the fault matrix."""

import random

from tests.lab.acceptance.chaos.history import ACTIONS, PLAYABLE_CELLS, History
from tests.lab.acceptance.matrix.faults import ALL, CELLS, NO_LOSS, STANDBY

_KINDS = {
    "phone": "initiator-only",
    "laptop": "",
    "desk": "public initiator-only",
    "tablet": "no-mobike initiator-only",
    "router": "public dpd",
}
_VERBS = (*ACTIONS, "sleep", "sleep", "wake", "roam", "new-port", "rekey-ike", "connect")
_NOT_DRAWN = ("maintenance-night.owner", "partition.standby")
"""The first takes minutes. The second is an expected failure of the matrix."""


def draw(seed: int, *, clients: int, faults: int) -> History:
    dice = random.Random(seed)
    history = History(f"# Seed {seed}")
    for index, (kind, traits) in enumerate(_KINDS.items()):
        if count := len(range(index, clients, len(_KINDS))):
            history.add(f"clients {count} {kind} {traits}".strip())

    def act(times: int) -> None:
        for _ in range(times):
            verb = dice.choice([each for each in _VERBS if history.able_to(each)])
            able = history.able_to(verb)
            names = dice.sample(able, min(len(able), dice.randint(1, 1 + clients // 4)))
            history.add(f"{verb} {' '.join(sorted(names))}")

    cells = [name for name in PLAYABLE_CELLS if name not in _NOT_DRAWN]
    for cell in dice.choices(cells, [_weight(name) for name in cells], k=faults):
        history.add("")
        act(dice.randint(2, 4))
        history.add(f"fault {cell}")
        history.add(f"wait {dice.choice((6, 6, 20))}")
        act(dice.randint(0, 2))
        history.add("repair")
    return history


def of_cell(cell: str) -> History:
    """Return the history in which one fault meets each kind of quiet client."""
    lines = (
        "client laptop",
        "client screen public initiator-only",
        "client tablet no-mobike initiator-only",
        "client phone initiator-only",
        *("receive screen", "idle tablet", "sleep phone", f"fault {cell}", "repair", "new-port phone"),
    )
    return History("\n".join(lines))


def _weight(name: str) -> int:
    """Prefer faults that are shared or move clients. Most cells of the matrix do neither."""
    cell = CELLS[name]
    if cell.role == ALL:
        return 12
    return 1 if cell.role == STANDBY or cell.fault.outage_max_s == NO_LOSS else 4
