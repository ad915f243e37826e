"""The `faults` table: cells of the fault matrix with gossipsa and with keepalived, on the same pair."""

from __future__ import annotations

import tempfile
from pathlib import Path

from rich.table import Table

from tests.lab import systems
from tests.lab.acceptance.job import build_package
from tests.lab.acceptance.matrix import keepalived, run
from tests.lab.acceptance.matrix.cell import Record
from tests.lab.acceptance.matrix.job import run_cells
from tests.lab.acceptance.matrix.layouts import Pair

_ROWS = {
    "power-cut.owner": "power cut",
    "reboot.owner": "reboot",
    "charon-dead.owner": "charon dies and stays down",
    "outer-cable.owner": "the owner's outer cable",
    "inner-cable.owner": "the owner's inner cable",
    "outer-cable.standby": "the standby's outer cable",
    "inner-cable.standby": "the standby's inner cable",
}
_PROGRAMS = {"keepalived": keepalived.__name__, "gossipsa": run.__name__}


def faults_table(results: Path) -> Table:
    """Runs the cells; their records and logs stay in `results`.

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
        for name, program in _PROGRAMS.items():
            table.add_column(f"{name}: outage, s", justify="right")
            table.add_column("reconnects", justify="right")
            kept = results / f"faults-{name}"
            measured.append(
                run_cells("pair", list(_ROWS), system=system, package=package, results=kept, program=program)
            )
    for cell, text in _ROWS.items():
        table.add_row(text, *(figure for records in measured for figure in _figures(records.get(cell))))
    return table


def _figures(record: Record | None) -> tuple[str, str]:
    if record is None or record.error:
        return "not measured", ""
    has_ended = not any(phase.silent_flows for phase in record.phases.values())
    return f"{record.outage_s:.1f}" if has_ended else "no failover", str(len(record.reconnects))
