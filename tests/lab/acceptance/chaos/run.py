"""Boots a mesh, and plays the history in the results directory. `job.py` starts it in the lab's kernel."""

import argparse
from pathlib import Path

import msgspec

from tests.lab.acceptance.chaos.history import History
from tests.lab.acceptance.chaos.judge import explanation, timeline, violations
from tests.lab.acceptance.chaos.lab import Lab
from tests.lab.acceptance.chaos.layouts import layout_for
from tests.lab.acceptance.chaos.player import Player
from tests.lab.acceptance.chaos.record import HISTORY_FILE, RECORD_FILE, SHORT_FILE, Record
from tests.lab.acceptance.console import say


def play(lab: Lab, history: History, directory: Path) -> None:
    """Leave the record, timeline and logs in the directory."""
    try:
        for gateway in lab.gateways:
            if gateway.name not in history.previous:
                lab.upgrade(gateway)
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
    say(f"{'FAIL' if violations(record) else 'PASS'} {directory.name}\n{explanation(record)}")


def shortened(history: History, record: Record) -> str:
    """Return the history up to its first violation, for the clients concerned. Missed times come last."""
    first = min(violations(record), key=lambda each: (each.is_missed_time, each.at_s))
    position = max((each.position for each in record.steps if each.began_s <= first.at_s + 1), default=0)
    return f"# {first.text.splitlines()[0]}\n{history.excerpt(position, first.clients).text}"


def main() -> None:
    parser = argparse.ArgumentParser()
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    history = History((options.results / HISTORY_FILE).read_text())
    layout = layout_for(history.variant, is_previous=bool(history.previous))
    play(Lab(layout(), is_previous=bool(history.previous), **vars(options)), history, options.results)


if __name__ == "__main__":
    main()
