"""`gossipsa setup` and `--undo` on pairs with real keepalived, systemd and clients."""

import json
import os
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.job import run_on_testbed
from tests.lab.acceptance.migration import CASES
from tests.lab.acceptance.one_lan import OneLan
from tests.system.conftest import LAB_ENVIRONMENT_NAME

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.mark.parametrize("system_name", systems.chosen())
@pytest.mark.parametrize("case", CASES)
def test_clients_are_served_after_every_step(case, system_name, package_for, tmp_path):
    system = systems.system(system_name)
    if (reason := kernel.why_unavailable(system)) and os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
        pytest.skip(f"the lab cannot run on {system.name}: {reason}")
    kept = Path(os.environ.get("GOSSIPSA_LAB_RESULTS", tmp_path)).resolve()
    results = kept / f"migration-{case}-{system.name}"
    done = run_on_testbed(
        ["tests.lab.acceptance.migration", case],
        OneLan,
        system=system,
        package=package_for(system),
        results=results,
        show=lambda text: print(text, end="", flush=True),
    )
    assert done.exit_status == 0, f"logs are in {results}"
    checks = json.loads((results / FINDINGS_FILE).read_text())
    assert [name for name, has_passed in checks.items() if not has_passed] == []
