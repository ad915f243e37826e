"""The precautions of `gossipsa setup`, and a join, on a mesh with real systemd and a client."""

import json
import os
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.job import run_on_testbed
from tests.lab.acceptance.precautions import ThreeSites
from tests.system.conftest import LAB_ENVIRONMENT_NAME

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.xdist_group("precautions")]

WARNINGS = ("charon has no range of SPIs", "charon can write the clients' keys to disk")


@pytest.fixture(scope="module")
def found(package_for, tmp_path_factory):
    system = systems.own()
    if (reason := kernel.why_unavailable(system)) and os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
        pytest.skip(f"the lab cannot run on {system.name}: {reason}")
    kept = os.environ.get("GOSSIPSA_LAB_RESULTS")
    results = Path(kept).resolve() / "precautions" if kept else tmp_path_factory.mktemp("precautions")
    done = run_on_testbed(
        ["tests.lab.acceptance.precautions"],
        ThreeSites,
        system=system,
        package=package_for(system),
        results=results,
        show=lambda text: print(text, end="", flush=True),
    )
    assert done.exit_status == 0, f"logs are in {results}"
    return json.loads((results / FINDINGS_FILE).read_text())


@pytest.mark.parametrize("when", ["new", "joined"])
def test_each_charon_has_its_limits_and_its_own_range(found, when):
    assert {(each["core"], each["swap"]) for each in found[when]} == {("1", "0")}
    assert len({each["range"][0] for each in found[when]}) == 3


def test_the_client_gets_an_spi_from_the_range(found):
    first, last = found["new"][0]["range"]
    assert {first <= each <= last for each in found["inbound SPIs"]} == {True}


def test_missing_precautions_are_only_warnings(found):
    assert all(each in found["without"]["doctor"] for each in WARNINGS)
    for when in ("without", "repeated", "restarted"):
        assert (found[when]["doctor's status"], found[when]["faults of a stop"]) == (0, [])


def test_a_repeat_adds_them_and_leaves_charon_running(found):
    before, after, restarted = (found[when] for when in ("without", "repeated", "restarted"))
    assert found["repeat"].count("which takes effect when charon next starts") == 2
    assert (after["charon"], after["session"]) == (before["charon"], before["session"])
    assert not any(each in after["doctor"] for each in WARNINGS)
    assert after["doctor"].count("when charon next starts") == 2
    assert (restarted["core"], restarted["swap"], restarted["session"]) == ("1", "0", before["session"])
    assert "when charon next starts" not in restarted["doctor"]


def test_the_undo_removes_them(found):
    undone = found["undone"]
    assert (undone["range"], undone["has drop-in"], undone["swap"]) == ([], False, "infinity")
    assert undone["core"] != "1"


def test_a_join_leaves_no_other_gateway_critical(found):
    assert [cause for severity, cause in found["reasons during the join"] if severity == "critical"] == []
