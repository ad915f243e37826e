"""Stopping strongSwan is a switchover, with charon-systemd (`lan`) and the starter (`cloud`)."""

import json
import os
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.drill import DEPLOYMENTS, FINDINGS_FILE
from tests.lab.acceptance.job import run_on_testbed
from tests.system.conftest import LAB_ENVIRONMENT_NAME

pytestmark = [pytest.mark.lab, pytest.mark.long]

OUTAGE_MAX_S = 1.0


def _run(deployment, system):
    name = f"stops-{deployment}-{system}"
    return pytest.param((name, deployment, system), id=name, marks=pytest.mark.xdist_group(name))


@pytest.fixture(
    scope="module", params=[_run(each, system) for system in systems.chosen() for each in ("lan", "cloud")]
)
def found(request, package_for, tmp_path_factory):
    name, deployment, system = *request.param[:2], systems.system(request.param[2])
    if (reason := kernel.why_unavailable(system)) and os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
        pytest.skip(f"the lab cannot run on {system.name}: {reason}")
    kept = os.environ.get("GOSSIPSA_LAB_RESULTS")
    results = Path(kept).resolve() / name if kept else tmp_path_factory.mktemp(name)
    done = run_on_testbed(
        ["tests.lab.acceptance.stops", deployment],
        DEPLOYMENTS[deployment],
        system=system,
        package=package_for(system),
        results=results,
        show=lambda text: print(text, end="", flush=True),
    )
    assert done.exit_status == 0, f"logs are in {results}"
    findings = json.loads((results / FINDINGS_FILE).read_text())
    return {**findings, "api_delay_s": DEPLOYMENTS[deployment].api_delay_s}


@pytest.mark.parametrize(
    "step",
    [
        "upgrade with a pinned address",
        "both restart at once",
        "restart together with gossipsa",
        "second reboot during the first",
    ],
)
def test_maintenance_costs_no_session(found, step):
    assert found[step]["sessions_kept"]
    assert max(found[step]["outages_s"].values()) <= OUTAGE_MAX_S + found["api_delay_s"]


def test_only_a_stop_of_strongswan_moves_the_address(found):
    quiet = found["gossipsa alone, and apt without a restart"]
    assert quiet["sessions_kept"]
    assert not quiet["moved"]
    assert found["upgrade with a pinned address"]["moved"]


@pytest.mark.parametrize(
    ("step", "cause"), [("hung gossipsa", "did not answer"), ("no standby", "no standby is available")]
)
def test_stop_proceeds_and_says_why_nothing_moved(found, step, cause):
    assert found[step]["state"] == "inactive"
    assert cause in found[step]["log"]


def test_doctor_reports_a_missing_drop_in(found):
    assert "drain_on_stop_ms" not in found["doctor"]
    assert "gossipsa-drain.conf" in found["doctor without the drop-in"]
