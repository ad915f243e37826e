"""Boots a kernel for some histories, and reads their records."""

from collections.abc import Callable, Mapping
from pathlib import Path

import msgspec

from tests.lab.acceptance.chaos.history import History
from tests.lab.acceptance.chaos.pair import SetUpPair
from tests.lab.acceptance.chaos.record import HISTORY_FILE, Record
from tests.lab.acceptance.job import run_on_testbed
from tests.lab.acceptance.matrix.cell import RECORD_FILE
from tests.lab.systems import System

_SETUP_TIMEOUT_S, _STEP_TIMEOUT_S, _CLIENT_TIMEOUT_S = 900, 60, 20
_HOSTS_MIB, _CLIENT_MIB = 1800, 30


def run_histories(
    histories: Mapping[str, History],
    *,
    system: System,
    package: Path,
    results: Path,
    show: Callable[[str], None],
) -> dict[str, Record]:
    """Return the records of the histories that ran. Each has a directory with its logs in `results`."""
    files = {name: results / name / RECORD_FILE for name in histories}
    for name, file in files.items():
        file.parent.mkdir(parents=True, exist_ok=True)
        file.unlink(missing_ok=True)
        file.with_name(HISTORY_FILE).write_text(histories[name].text)
    run_on_testbed(
        ["tests.lab.acceptance.chaos.run", *histories],
        SetUpPair,
        system=system,
        package=package,
        results=results,
        show=show,
        timeout_s=_SETUP_TIMEOUT_S + sum(map(_timeout_s, histories.values())),
        memory=f"{_HOSTS_MIB + _CLIENT_MIB * max(len(each.clients) for each in histories.values())}M",
    )
    return {
        name: msgspec.json.decode(file.read_bytes(), type=Record)
        for name, file in files.items()
        if file.exists()
    }


def _timeout_s(history: History) -> float:
    steps_s = (float(each.arguments[0]) if each.verb == "wait" else _STEP_TIMEOUT_S for each in history.steps)
    return sum(steps_s) + _CLIENT_TIMEOUT_S * len(history.clients)
