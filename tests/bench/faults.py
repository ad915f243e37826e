"""The `faults` table: cells of the fault matrix with gossipsa and with keepalived, on the same pair."""

import json
import shutil
import tempfile
from pathlib import Path

from rich.table import Table

from tests.bench.fault_pairs import PAIRS, Pair
from tests.lab import systems
from tests.lab.acceptance.job import build_package, run_on_testbed

_ROWS = {
    "power-cut.owner": "power cut",
    "reboot.owner": "reboot",
    "charon-dead.owner": "charon dies and stays down",
    "outer-cable.owner": "the owner's outer cable",
    "inner-cable.owner": "the owner's inner cable",
    "outer-cable.standby": "the standby's outer cable",
    "inner-cable.standby": "the standby's inner cable",
}
_TIMEOUT_S = 2400


def faults_table(results: Path) -> Table:
    """Runs the cells; their figures and logs stay in `results`.

    Raises:
        KernelUnavailableError: no lab on this machine.
    """
    system = systems.own()
    table = Table(
        "fault", title=f"A fault and its repair: two gateways, {len(Pair.users)} clients behind NAT"
    )
    measured = []
    with tempfile.TemporaryDirectory() as directory:
        package = build_package(system, Path(directory))
        for name in PAIRS:
            table.add_column(f"{name}: outage, s", justify="right")
            table.add_column("reconnects", justify="right")
            kept = results / f"faults-{name}"
            shutil.rmtree(kept, ignore_errors=True)
            run_on_testbed(
                [Pair.__module__, name, *_ROWS],
                Pair,
                system=system,
                package=package,
                results=kept,
                show=lambda text: None,
                timeout_s=_TIMEOUT_S,
            )
            measured.append(kept)
    for cell, text in _ROWS.items():
        table.add_row(text, *(figure for kept in measured for figure in _figures(kept / f"{cell}.json")))
    return table


def _figures(file: Path) -> list[str]:
    return json.loads(file.read_text()) if file.exists() else ["not measured", ""]
