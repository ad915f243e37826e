"""A pair that the latest release has set up is upgraded, fails over while it is mixed, and is rolled back."""

import json
import os
import shutil
from pathlib import Path

import pytest

from gossipsa import __version__ as NEW  # noqa: N812
from tests.lab import systems
from tests.lab.acceptance import package_upgrade
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.job import build_package, run_on_testbed
from tests.releases.earlier_release import LATEST

pytestmark = [pytest.mark.lab, pytest.mark.long]

OLD = "0.8.0"


@pytest.fixture(scope="module", params=systems.chosen(on_both=True))
def found(request, package_for, tmp_path_factory):
    system = systems.system(request.param)
    name = f"package-upgrade-{system.name}"
    kept = os.environ.get("GOSSIPSA_LAB_RESULTS")
    results = Path(kept).resolve() / name if kept else tmp_path_factory.mktemp(name)
    old = build_package(system, tmp_path_factory.mktemp("release"), release=LATEST)
    shutil.copy(package_for(system), old.with_name(package_upgrade.NEW_PACKAGE))
    done = run_on_testbed(
        [package_upgrade.__name__],
        package_upgrade.Pair,
        system=system,
        package=old,
        results=results,
        show=lambda text: print(text, end="", flush=True),
        timeout_s=2400,
    )
    assert done.exit_status == 0, f"logs are in {results}\n{done.console[-8000:]}"
    return json.loads((results / FINDINGS_FILE).read_text())


@pytest.mark.parametrize(
    ("step", "owner", "alpha", "beta"),
    [
        ("upgrade of the standby", "alpha", OLD, NEW),
        ("unpacking of the new version", "beta", OLD, NEW),
        ("upgrade of the owner", "alpha", NEW, NEW),
        ("rollback of the standby", "alpha", NEW, OLD),
        ("unpacking of the old version", "alpha", NEW, OLD),
        ("rollback of the owner", "alpha", OLD, OLD),
    ],
)
def test_no_packet_is_lost(found, step, owner, alpha, beta):
    assert found[step]["versions"] == {"alpha": alpha, "beta": beta}
    assert (found[step]["lost"], found[step]["owner"], found[step]["logins"]) == (0, owner, 1)


@pytest.mark.parametrize(
    ("step", "survivor"),
    [("failover to the new version", {"beta": NEW}), ("failover to the old version", {"alpha": OLD})],
)
def test_the_client_fails_over_between_the_versions(found, step, survivor):
    assert (found[step]["versions"], found[step]["logins"]) == (survivor, 1)
    assert found[step]["outage_s"] <= 2


@pytest.mark.parametrize("daemon", ["old daemon", "new daemon"])
def test_a_daemon_answers_after_its_files_are_replaced(found, daemon):
    failed = {command: said for command, (status, said) in found[daemon].items() if status}
    if daemon == "new daemon":
        # A drill starts a process, and the rollback has removed the interpreter. Both commands say so.
        assert "1 not checked" in failed.pop("verify")
        assert "not checked" in failed.pop("doctor")
    assert failed == {}


def test_the_address_programs_keep_the_python_that_only_gossipsa_needs(found):
    for program in ("autoremove", "autoremove without gossipsa", "aws.py", "hetzner.py"):
        status, said = found["programs"][program]
        assert status == 0, said


def test_a_program_that_imports_gossipsa_is_told_its_step(found):
    assert "run your program with `gossipsa-python`" in found["programs"]["PYTHONPATH"][1]
    assert "is here, on visit" in found["programs"]["gossipsa-python"][1]


def test_neither_version_leaves_files_behind(found):
    assert (found["old directories"], found["left behind"]) == ("", "")
