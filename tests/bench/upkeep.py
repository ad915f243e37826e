"""The `upkeep` table: very many invented clients on real kernels and charons, one lab run for each number."""

import json
from pathlib import Path

from rich.table import Table

from tests.lab import systems
from tests.lab.scenario_job import run_scenario

_SCENARIOS = ("upkeep_1000", "upkeep_4000")
_TIMEOUT_S = 900.0


def upkeep_table(results: Path) -> Table:
    """Runs the scenarios; their findings and logs stay in `results`.

    Raises:
        KernelUnavailableError: no lab on this machine.
        RuntimeError: a client was lost, or moved for nothing.
    """
    table = Table(title="All clients of a gateway, on a real kernel; one emulated processor")
    for heading in ("what", "clients", "took, s", "CPU a client, ms: gossipsa", "charon", "loop held up, ms"):
        table.add_column(heading, justify="right")
    for scenario in _SCENARIOS:
        kept = results / scenario
        done = run_scenario(scenario, system=systems.own(), results=kept, timeout_s=_TIMEOUT_S)
        if done.exit_status != 0:
            raise RuntimeError(f"{scenario} ended with status {done.exit_status}: see {kept}")
        findings = json.loads((kept / f"{scenario}.json").read_text())
        steps = findings["steps"]
        wanted = sum(steps[what]["clients"] for what in ("gateway dies", "drain", "return"))
        stayed = findings["without_lanes"]
        if (findings["at_home"] + stayed, findings["moves"] + stayed) != (findings["clients"], wanted):
            raise RuntimeError(f"not every client moved as it should: see {kept}")
        for what, step in steps.items():
            clients = step["clients"]
            costs_ms = (f"{step[daemon] * 1e3 / clients:.1f}" for daemon in ("gossipsa_s", "charon_s"))
            table.add_row(
                what, f"{clients:,}", f"{step['took_s']:.1f}", *costs_ms, f"{step['held_up_ms']:.0f}"
            )
    return table
