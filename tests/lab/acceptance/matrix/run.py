"""Sets up one layout and runs cells on it, one after the other. `job.py` starts it in the lab's kernel."""

import argparse
from pathlib import Path

import msgspec

from tests.lab.acceptance.console import say
from tests.lab.acceptance.matrix.cell import RECORD_FILE, observe
from tests.lab.acceptance.matrix.faults import CELLS
from tests.lab.acceptance.matrix.judge import summary
from tests.lab.acceptance.matrix.layouts import LAYOUTS
from tests.lab.acceptance.matrix.mesh import Mesh


def main(mesh_type: type[Mesh] = Mesh) -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("layout", choices=LAYOUTS)
    parser.add_argument("cells", nargs="+", choices=CELLS)
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    mesh = mesh_type(
        LAYOUTS[options.layout](), image=options.image, package=options.package, results=options.results
    )
    is_broken = False
    for name in options.cells:
        directory = options.results / name
        directory.mkdir(exist_ok=True)
        try:
            mesh.restore(is_broken=is_broken)
            record = observe(mesh, CELLS[name], directory)
        finally:
            mesh.keep_new_logs(directory)
        (directory / RECORD_FILE).write_bytes(msgspec.json.format(msgspec.json.encode(record)))
        say(summary(CELLS[name], record))
        is_broken = not record.has_recovered
    if mesh.has_predictions and not is_broken:
        mesh.type(mesh.owner(), "gossipsa history")


if __name__ == "__main__":
    main()
