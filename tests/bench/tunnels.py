"""The `tunnels` table: the takeover of route-based tunnels, against as many policy-based ones."""

import json
from pathlib import Path

from rich.table import Table

from tests.lab import systems
from tests.lab.scenario_job import run_scenario

_SCENARIOS = {"policy-based": "many_policies", "VTI": "many_vtis", "XFRM interface": "many_xfrm_interfaces"}
_TIMEOUT_S = 600.0


def tunnels_table(results: Path) -> Table:
    """Runs the scenarios; their findings and logs stay in `results`.

    Raises:
        KernelUnavailableError: no lab on this machine.
        RuntimeError: a tunnel was lost.
    """
    table = Table(title="Takeover of tunnels that have one connection each; one emulated processor")
    for heading in ("kind", "tunnels", "took, s", "ratio"):
        table.add_column(heading, justify="right")
    times_s = []
    for kind, scenario in _SCENARIOS.items():
        kept = results / scenario
        done = run_scenario(scenario, system=systems.own(), results=kept, timeout_s=_TIMEOUT_S)
        findings = {} if done.exit_status else json.loads((kept / f"{scenario}.json").read_text())
        if not findings.get("all_have_traffic"):
            raise RuntimeError(f"not every tunnel of {scenario} failed over: see {kept}")
        times_s.append(findings["took_s"])
        table.add_row(kind, str(findings["tunnels"]), f"{times_s[-1]:.1f}", f"{times_s[-1] / times_s[0]:.2f}")
    return table
