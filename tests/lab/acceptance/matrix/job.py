"""Boots a kernel for cells of one layout, and reads their records."""

from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec

from tests.lab.acceptance.job import run_on_testbed
from tests.lab.acceptance.matrix.cell import RECORD_FILE, Record
from tests.lab.acceptance.matrix.layouts import LAYOUTS
from tests.lab.systems import System

_SETUP_TIMEOUT_S, _CELL_TIMEOUT_S = 900, 180


def run_cells(
    layout: str,
    cells: Sequence[str],
    *,
    system: System,
    package: Path,
    results: Path,
    show: Callable[[str], None] = lambda text: None,
    program: str = "tests.lab.acceptance.matrix.run",
) -> dict[str, Record]:
    """Return the records of the cells that ran. Each has a directory of logs and captures in `results`."""
    files = {name: results / name / RECORD_FILE for name in cells}
    for file in files.values():
        file.unlink(missing_ok=True)
    run_on_testbed(
        [program, layout, *cells],
        LAYOUTS[layout],
        system=system,
        package=package,
        results=results,
        show=show,
        timeout_s=_SETUP_TIMEOUT_S + _CELL_TIMEOUT_S * len(cells),
    )
    return {
        name: msgspec.json.decode(file.read_bytes(), type=Record)
        for name, file in files.items()
        if file.exists()
    }
