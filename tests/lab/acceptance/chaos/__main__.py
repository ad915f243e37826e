"""Play histories on a mesh and on a plain strongSwan gateway, and compare their clients. Needs root."""

import argparse
import random
import sys
from pathlib import Path

from tests.lab import systems
from tests.lab.acceptance.chaos.cells import of_cells
from tests.lab.acceptance.chaos.draw import MESHES, draw
from tests.lab.acceptance.chaos.history import CLIENTS_MAX, FIXED, History, playable_cells
from tests.lab.acceptance.chaos.ordinary_life import LIVELY_MESHES, draw_life
from tests.lab.acceptance.chaos.record import HISTORY_FILE, SHORT_FILE
from tests.lab.acceptance.chaos.series import play_all
from tests.lab.scenario_job import REPOSITORY


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m tests.lab.acceptance.chaos",
        description=__doc__,
        epilog=f"Fixed histories: {', '.join(FIXED)}",
    )
    parser.add_argument(
        "histories",
        nargs="*",
        default=[str(random.randrange(10**6))],
        help="a seed, a file, a fixed history, or a cell such as reboot.owner; default: a new seed",
    )
    parser.add_argument("--clients", type=int, default=8, help=f"for a seed: 1 to {CLIENTS_MAX}; default: 8")
    parser.add_argument("--faults", type=int, default=4, help="for a seed; default: 4")
    parser.add_argument(
        "--life", type=int, metavar="MINUTES", help="for a seed: so much ordinary life, instead of --faults"
    )
    parser.add_argument("--mesh", choices=MESHES, help="for a seed; default: drawn from the seed")
    parser.add_argument("--print", action="store_true", help="only print the histories")
    parser.add_argument("--system", choices=systems.NAMES, default=systems.own().name)
    parser.add_argument("--results", type=Path, default=REPOSITORY / "out/chaos", help="default: out/chaos")
    return parser


def _read(source: str, options: argparse.Namespace) -> tuple[str, History]:
    if source.isdecimal() and options.life:
        return f"life-{source}", draw_life(
            int(source), clients=options.clients, minutes=options.life, mesh=options.mesh
        )
    if source.isdecimal():
        return f"seed-{source}", draw(
            int(source), clients=options.clients, faults=options.faults, mesh=options.mesh
        )
    if source in playable_cells("pair"):
        return source, of_cells("pair", [source])
    file = FIXED.get(source, Path(source)).resolve()
    return f"{file.parent.name}-again" if file.name in (HISTORY_FILE, SHORT_FILE) else file.stem, History(
        file.read_text("utf-8-sig")
    )


def main() -> int:
    parser = _parser()
    options = parser.parse_args()
    if not 1 <= options.clients <= CLIENTS_MAX:
        parser.error(f"--clients is {options.clients}; choose 1 to {CLIENTS_MAX}")
    if options.faults < 0:
        parser.error(f"--faults is {options.faults}; choose 0 or more")
    if options.life is not None and options.life < 1:
        parser.error(f"--life is {options.life}; choose 1 or more minutes")
    if options.life and options.mesh not in (None, *LIVELY_MESHES):
        parser.error(f"--mesh is {options.mesh}; with --life, choose from {', '.join(LIVELY_MESHES)}")
    if options.mesh and not any(map(str.isdecimal, options.histories)):
        parser.error("--mesh applies only to seeds; a history names its mesh with `layout` and `previous`")
    histories = {}
    for source in options.histories:
        try:
            name, history = _read(source, options)
        except FileNotFoundError:
            parser.error(f"{source} is no seed, file or cell, and none of {', '.join(FIXED)}")
        except (ValueError, OSError) as error:
            parser.error(f"{source}: {error}")
        if name in histories or not history.clients:
            parser.error(f"{source}: each history needs a name of its own, and at least one client")
        histories[name] = history
        print(history.text, flush=True)
    if options.print:
        return 0
    return play_all(histories, systems.system(options.system), options.results.resolve())


if __name__ == "__main__":
    sys.exit(main())
