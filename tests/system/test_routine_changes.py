"""Each routine change of the manual takes effect on both gateways, and leaves a bystander connected."""

import json
import os
import re
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.changes.jobs import JOBS
from tests.lab.acceptance.changes.pair import ExamplePair
from tests.lab.acceptance.changes.run import IDLE
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.job import run_on_testbed
from tests.lab.acceptance.matrix.faults import PLANNED_S
from tests.system.conftest import LAB_ENVIRONMENT_NAME

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.xdist_group("changes")]


@pytest.fixture(scope="module")
def found(package_for, tmp_path_factory):
    system = systems.own()
    if (reason := kernel.why_unavailable(system)) and os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
        pytest.skip(f"the lab cannot run on {system.name}: {reason}")
    kept = os.environ.get("GOSSIPSA_LAB_RESULTS")
    results = Path(kept).resolve() / "changes" if kept else tmp_path_factory.mktemp("changes")
    done = run_on_testbed(
        ["tests.lab.acceptance.changes.run"],
        ExamplePair,
        system=system,
        package=package_for(system),
        results=results,
        show=lambda text: print(text, end="", flush=True),
        timeout_s=1800,
    )
    assert done.exit_status == 0, f"logs are in {results}"
    return json.loads((results / FINDINGS_FILE).read_text())


def test_an_idle_pair_logs_nothing_but_its_drills(found):
    ours = [line for line in found[IDLE] if re.search("gossipsa|charon|kernel", line)]
    assert [line for line in ours if "drill-passed" not in line] == []


@pytest.mark.parametrize("heading", JOBS)
def test_the_change_takes_effect_and_the_pair_is_healthy(found, heading):
    assert not found[heading]["error"], found[heading]["error"]


@pytest.mark.parametrize("heading", JOBS)
def test_the_bystander_keeps_its_session_and_traffic(found, heading):
    assert found[heading]["is_session_kept"]
    assert found[heading]["replies"] > 0
    assert found[heading]["outage_s"] <= PLANNED_S
