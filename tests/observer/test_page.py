"""The code on the page about the protocol does what the daemon does."""

from __future__ import annotations

import math
import re
from pathlib import Path
from random import Random

from gossipsa.core.replication.iblt import cell_indexes

PAGE = Path(__file__).parents[2] / "docs" / "internals" / "protocol.md"


def test_cells_are_those_of_the_daemon() -> None:
    (code,) = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
    said: dict[str, object] = {"math": math}
    exec(code, said)
    cells_of = said["cells_of"]
    assert callable(cells_of)
    random = Random(0)
    for symbol in [1, (1 << 64) - 1, *(random.getrandbits(64) for _ in range(2_000))]:
        assert list(cells_of(symbol, 16_384)) == list(cell_indexes(symbol, end=16_384))
