"""Sets up one mesh and plays histories on it, one after the other. `job.py` starts it in the lab's kernel."""

import argparse
from pathlib import Path

import msgspec

from tests.lab.acceptance.chaos.history import History
from tests.lab.acceptance.chaos.judge import timeline, violations
from tests.lab.acceptance.chaos.lab import Lab
from tests.lab.acceptance.chaos.layouts import LAYOUTS, Ipv4Pair
from tests.lab.acceptance.chaos.player import Player
from tests.lab.acceptance.chaos.record import HISTORY_FILE, SHORT_FILE, Record
from tests.lab.acceptance.console import say
from tests.lab.acceptance.matrix.cell import RECORD_FILE


def lab_for(history: History, **where: Path) -> Lab:
    layout = Ipv4Pair if history.previous and history.layout == "pair" else LAYOUTS[history.layout]
    return Lab(layout(), is_previous=bool(history.previous), **where)


def play(lab: Lab, history: History, directory: Path, *, is_broken: bool) -> bool:
    """Leave the record, timeline and logs in the directory. Returns whether the mesh is broken afterwards."""
    lab.remove_clients()
    try:
        lab.restore(is_broken=is_broken)
        for gateway in lab.gateways:
            lab.install(gateway, is_previous=gateway.name in history.previous)
        lab.wait_ready()
        lab.fail_back()
        say(f"{directory.name}: starting {len(history.clients)} clients and their twins")
        record = Player(lab, history, directory).play()
    finally:
        lab.keep_new_logs(directory)
    (directory / RECORD_FILE).write_bytes(msgspec.json.format(msgspec.json.encode(record)))
    (directory / "timeline.txt").write_text(f"{timeline(record)}\n")
    if violations(record):
        (directory / SHORT_FILE).write_text(shortened(history, record))
    say(f"{'FAIL' if violations(record) else 'PASS'} {directory.name}\n{timeline(record)}")
    return bool(record.error or record.leftovers) or not record.checks[-1].is_ready


def shortened(history: History, record: Record) -> str:
    """Return the history up to its first violation, for the clients concerned. Missed times come last."""
    first = min(violations(record), key=lambda each: (each.is_missed_time, each.at_s))
    position = max((each.position for each in record.steps if each.began_s <= first.at_s + 1), default=0)
    return f"# {first.text.splitlines()[0]}\n{history.excerpt(position, first.clients).text}"


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("names", nargs="+", help="directories in the results, each with a history")
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    histories = {name: History((options.results / name / HISTORY_FILE).read_text()) for name in options.names}
    lab = lab_for(
        histories[options.names[0]], image=options.image, package=options.package, results=options.results
    )
    is_broken = False
    for name, history in histories.items():
        is_broken = play(lab, history, options.results / name, is_broken=is_broken)


if __name__ == "__main__":
    main()
