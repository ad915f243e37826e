"""Run cells of the fault matrix on one layout, and show each result as it comes. Needs root."""

import argparse
import fnmatch
import signal
import sys
import tempfile
from pathlib import Path

from tests.lab import systems
from tests.lab.acceptance.job import build_package
from tests.lab.acceptance.matrix.faults import CELLS, FAULTS, cells_of
from tests.lab.acceptance.matrix.job import run_cells
from tests.lab.acceptance.matrix.judge import violations
from tests.lab.acceptance.matrix.layouts import LAYOUTS
from tests.lab.kernel import KernelUnavailableError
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
    # As an exception, the signal also ends the kernel.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by SIGTERM"))
    system = systems.system(options.system)
    results = (options.results or REPOSITORY / "out/matrix" / f"{options.layout}-{system.name}").resolve()
    with tempfile.TemporaryDirectory() as directory:
        try:
            records = run_cells(
                options.layout,
                cells,
                system=system,
                package=build_package(system, Path(directory)),
                results=results,
                show=lambda text: print(text, end="", flush=True),
            )
        except KernelUnavailableError as error:
            sys.exit(f"the lab cannot run on {system.name}: {error}")
    failed = [name for name in cells if name not in records or any(violations(CELLS[name], records[name]))]
    print(f"{len(cells) - len(failed)} of {len(cells)} cells passed; records and logs: {results}")
    if failed:
        print(f"failed or not run: {' '.join(failed)}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
