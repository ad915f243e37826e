"""Run cells of the fault matrix on one layout, and show each result as it comes. Needs root."""

import argparse
import fnmatch
import sys
from pathlib import Path

from tests.lab import systems
from tests.lab.acceptance.chaos.cells import LAYOUTS, chains
from tests.lab.acceptance.chaos.series import play_all
from tests.lab.acceptance.matrix.faults import FAULTS, cells_of
from tests.lab.scenario_job import REPOSITORY


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.lab.acceptance.matrix",
        description=__doc__,
        epilog=f"Faults: {', '.join(fault.name for fault in FAULTS)}",
    )
    parser.add_argument("layout", choices=LAYOUTS)
    parser.add_argument(
        "cells", nargs="*", default=["*"], help="such as reboot, reboot.owner or '*.standby'; default: all"
    )
    parser.add_argument("--system", choices=systems.NAMES, default=systems.own().name)
    parser.add_argument("--results", type=Path, help="default: a directory in out/matrix")
    options = parser.parse_args()
    cells: list[str] = []
    for pattern in options.cells:
        matches = fnmatch.filter(cells_of(options.layout), pattern if "." in pattern else f"{pattern}.*")
        if not matches:
            parser.error(f"{options.layout} has no cell {pattern}; --help lists the faults")
        cells += [name for name in matches if name not in cells]
    system = systems.system(options.system)
    results = (options.results or REPOSITORY / "out/matrix" / f"{options.layout}-{system.name}").resolve()
    return play_all(chains(options.layout, cells), system, results)


if __name__ == "__main__":
    sys.exit(main())
