"""A single gateway becomes a pair as docs/deployments/one-gateway.md says. Clients keep their address."""

import json
import os
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.job import run_on_testbed
from tests.lab.acceptance.one_gateway import OneGateway
from tests.system.conftest import LAB_ENVIRONMENT_NAME

pytestmark = [pytest.mark.lab, pytest.mark.long]


@pytest.mark.parametrize("system_name", systems.chosen())
def test_clients_and_the_operator_keep_their_access(system_name, package_for, tmp_path):
    system = systems.system(system_name)
    if (reason := kernel.why_unavailable(system)) and os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
        pytest.skip(f"the lab cannot run on {system.name}: {reason}")
    kept = Path(os.environ.get("GOSSIPSA_LAB_RESULTS", tmp_path)).resolve()
    results = kept / f"one-gateway-{system.name}"
    done = run_on_testbed(
        ["tests.lab.acceptance.one_gateway"],
        OneGateway,
        system=system,
        package=package_for(system),
        results=results,
        show=lambda text: print(text, end="", flush=True),
    )
    assert done.exit_status == 0, f"logs are in {results}"
    checks = json.loads((results / FINDINGS_FILE).read_text())
    assert [name for name, has_passed in checks.items() if not has_passed] == []
