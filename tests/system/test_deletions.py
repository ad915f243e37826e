"""A real charon's deletions end the right sessions, also if gossipsa finds them only in the backlog."""

import json
import os
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.drill import DEPLOYMENTS, FINDINGS_FILE
from tests.lab.acceptance.job import run_on_testbed
from tests.system.conftest import LAB_ENVIRONMENT_NAME

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.xdist_group("deletions")]


@pytest.fixture(scope="module", params=systems.chosen())
def found(request, package_for, tmp_path_factory):
    name, system = f"deletions-{request.param}", systems.system(request.param)
    if (reason := kernel.why_unavailable(system)) and os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
        pytest.skip(f"the lab cannot run on {system.name}: {reason}")
    kept = os.environ.get("GOSSIPSA_LAB_RESULTS")
    results = Path(kept).resolve() / name if kept else tmp_path_factory.mktemp(name)
    done = run_on_testbed(
        ["tests.lab.acceptance.deletions"],
        DEPLOYMENTS["lan"],
        system=system,
        package=package_for(system),
        results=results,
        show=lambda text: print(text, end="", flush=True),
    )
    assert done.exit_status == 0, f"logs are in {results}"
    return json.loads((results / FINDINGS_FILE).read_text())


def test_events_name_who_acted(found):
    assert found["reasons"] == [["terminated"], ["disconnect"], ["client"]]


@pytest.mark.parametrize(
    "step", ["termination and crash", "termination and crash without a marker", "termination and stop"]
)
def test_session_that_a_standby_has_revived_ends_when_gossipsa_is_back(found, step):
    assert found[step]["taken over"] == 3
    assert found[step]["served"] == [False, True, True]


@pytest.mark.parametrize("step", ["signal", "timeout"])
def test_shutdown_or_timeout_of_the_former_owner_ends_no_session(found, step):
    assert found[step]["taken over"] == 3
    assert found[step]["served"] == [True, True, True]
