"""Sets up the pair and plays histories on it, one after the other. `job.py` starts it in the lab's kernel."""

import argparse
from pathlib import Path

import msgspec

from tests.lab.acceptance.chaos.history import History
from tests.lab.acceptance.chaos.judge import timeline, violations
from tests.lab.acceptance.chaos.pair import ControlledPair, SetUpPair
from tests.lab.acceptance.chaos.player import Player
from tests.lab.acceptance.chaos.record import HISTORY_FILE
from tests.lab.acceptance.console import say
from tests.lab.acceptance.matrix.cell import RECORD_FILE


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("names", nargs="+", help="directories in the results, each with a history")
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    histories = {name: History((options.results / name / HISTORY_FILE).read_text()) for name in options.names}
    layout = SetUpPair({client for each in histories.values() for client in each.clients})
    pair = ControlledPair(layout, image=options.image, package=options.package, results=options.results)
    is_broken = False
    for name, history in histories.items():
        directory = options.results / name
        history.add_ending()
        pair.remove_clients()
        try:
            pair.restore(is_broken=is_broken)
            say(f"{name}: starting {len(history.clients)} clients and their twins")
            record = Player(pair, history).play(directory)
        finally:
            pair.keep_new_logs(directory)
        (directory / RECORD_FILE).write_bytes(msgspec.json.format(msgspec.json.encode(record)))
        (directory / "timeline.txt").write_text(f"{timeline(record)}\n")
        say(f"{'FAIL' if violations(record) else 'PASS'} {name}\n{timeline(record)}")
        is_broken = bool(record.error or record.leftovers) or not record.checks[-1].is_ready


if __name__ == "__main__":
    main()
