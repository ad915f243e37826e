"""The `failover` table: gossipsa beside a VRRP pair and plain reconnection."""

import json
import shutil
import statistics
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from rich.table import Table

from tests.lab import systems
from tests.lab.clock import Clock
from tests.lab.kernel import MEMORY_VARIABLE
from tests.lab.mass.processors import CORES_VARIABLE
from tests.lab.scenario_job import run_scenario
from tests.lab.scenarios.race import CLIENTS_VARIABLE

REAL = (1, 50, 500)
_TIMEOUT_S = 1_800.0
_RIVALS = {"race_ha_pair": "keepalived and ha", "race_reconnection": "keepalived, reconnecting"}
_RUNS = 3
_FAULTS = ("unanswered", "repeated")


def failover_table(results: Path, *, real: Sequence[int]) -> Table:
    """Run lab scenarios for each figure. Findings and logs stay in `results`.

    Raises:
        KernelUnavailableError: no lab on this machine.
        RuntimeError: keepalived is missing, or gossipsa lost a client or repeated a sequence number.
    """
    if real and shutil.which("keepalived") is None:
        raise RuntimeError("keepalived is missing: install Debian's package keepalived")
    table = Table(
        title="Failover on a real kernel; one emulated processor",
        caption="A pair, from the power cut until the last client has traffic. Medians of three.",
    )
    for heading in ("clients", "method", "gossipsa, s", "compared with", "s", "ratio", "note"):
        table.add_column(heading, justify="right")
    for clients in real:
        own_s = _own("race_gossipsa", clients, results)["outage_s"]
        for scenario, rival in _RIVALS.items():
            found = _run(scenario, clients, results)
            row = _compared(own_s, rival, found["outage_s"])
            note = f"repeats {found['repeated']} numbers" if found["repeated"] else ""
            if found.get("unanswered"):
                # The outage then only measures how long the scenario waited.
                row, note = (*row[:2], "-", "-"), f"{found['unanswered']} clients did not recover"
            table.add_row(f"{clients:,} real", "service address", *row, note)
    return table


def _compared(own_s: float, other: str, other_s: float) -> tuple[str, ...]:
    return f"{own_s:.2f}", other, f"{other_s:.2f}", f"{own_s / other_s:.2f}"


def _own(scenario: str, clients: int, results: Path) -> dict[str, Any]:
    found = _run(scenario, clients, results)
    if any(map(found.get, _FAULTS)):
        raise RuntimeError(f"{scenario} with {clients} clients failed: {found}")
    return found


def _run(scenario: str, clients: int, results: Path) -> dict[str, Any]:
    """Return the median of each figure, and the worst count of each fault."""
    runs = [run_once(scenario, clients, results / f"{scenario}-{clients}-{each}") for each in range(_RUNS)]
    return {
        key: (max if key in _FAULTS else statistics.median)(run[key] for run in runs)
        for key in runs[0]
        if all(isinstance(run[key], int | float) for run in runs)
    }


def run_once(
    scenario: str, clients: int, kept: Path, *, clock: Clock | None = None, cores: int = 1
) -> dict[str, Any]:
    done = run_scenario(
        scenario,
        system=systems.own(),
        results=kept,
        timeout_s=_TIMEOUT_S + clients / 10,
        environment={
            CLIENTS_VARIABLE: str(clients),
            MEMORY_VARIABLE: f"{1536 + clients // 4}M",
            CORES_VARIABLE: str(cores),
        },
        clock=clock,
    )
    if done.exit_status != 0:
        raise RuntimeError(f"{scenario} ended with status {done.exit_status}: see {kept}")
    return json.loads((kept / f"{scenario}.json").read_text())
