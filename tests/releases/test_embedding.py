"""The simulators and examples of every release run unchanged on the current package."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.releases.conftest import FOR_SLOW_TESTS
from tests.releases.earlier_release import BEFORE, FIFTH, FIRST, FOURTH, LATEST, ROOT, SIXTH, THIRD, Release

_IMPORT_ALL = """
import importlib, pathlib
for file in (*pathlib.Path("sim").rglob("*.py"), *pathlib.Path("examples").glob("*/**/*.py")):
    if file.stem != "__main__":
        importlib.import_module(".".join(file.with_suffix("").parts).removesuffix(".__init__"))
"""
_FAULTS = (
    "g3 c3; 0 rekey c1 esp; 500 crash g1 +3000; 5000 charon g2 +500; 7000 kill g3 +500; 10000 drain g2 +2000"
)
"""A rekey, a failover, a restart of each daemon and a drain."""


def run_released(release: Release, directory: Path, *arguments: str) -> str:
    """Run Python in a tree of the release whose package is today's. Return the output."""
    if not (directory / "gossipsa").exists():
        release.unpack(directory, "sim", "examples", "tests", "docs", "pyproject.toml")
        (directory / "gossipsa").symlink_to(ROOT / "gossipsa")
    command = [sys.executable, *arguments]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-4000:]
    return done.stdout


@pytest.mark.parametrize("release", FOR_SLOW_TESTS, ids=str)
def test_the_released_simulator_drives_the_current_core(release, tmp_path):
    run_released(release, tmp_path, "-c", _IMPORT_ALL)
    assert "client-moved" in run_released(release, tmp_path, "-m", "sim", "replay", _FAULTS)
    run_released(release, tmp_path, "-m", "sim", "campaign", "--seeds", "0..0", "--shrink", "0")


def test_a_driver_of_the_first_release_limits_every_key(tmp_path):
    program = """
from sim.schedule import parse_schedule
from sim.standard import run_schedule

outcome = run_schedule(parse_schedule("g2 c2; 100 rekey c1 esp"), 0)
assert outcome.cluster.trace.counts["client-rekeyed"]
for host in outcome.cluster.hosts.values():
    print(*(sa.packet_limit for sa in host.kernel.sas() if sa.id.destination != host.ike_address))
"""
    assert run_released(FIRST, tmp_path, "-c", program).split() == [str(2**30)] * 2


def test_the_restored_modules_pass_the_first_releases_tests(tmp_path):
    takeover = (
        *("address_book", "called_owners", "expected_requests", "handover_states", "liveness"),
        *("raised_ceilings", "stray_clients"),
    )
    files = (
        *(f"tests/takeover/test_{name}.py" for name in takeover),
        *(f"tests/swim/test_{name}.py" for name in ("circle", "name_rivals")),
        "tests/replication/test_drops.py",
    )
    run_released(FIRST, tmp_path, "-m", "pytest", "-q", *files)


def test_the_released_installer_passes_its_tests_on_the_current_backends(tmp_path):
    files = ("tests/backends/install", "tests/daemon/test_installer.py", "tests/daemon/test_counters.py")
    run_released(THIRD, tmp_path, "-m", "pytest", "-q", *files)


def test_the_first_releases_swim_and_sessions_run_on_their_restored_parts(tmp_path):
    FIRST.unpack(tmp_path, "gossipsa/swim/swim.py", "gossipsa/wire/sessions.py")
    (tmp_path / "gossipsa").rename(tmp_path / "first")
    program = """
import sys, pytest, first.swim.swim, first.wire.sessions
sys.modules.update({"gossipsa.swim.swim": first.swim.swim, "gossipsa.wire.sessions": first.wire.sessions})
handshake = "tests/wire/test_sessions.py::test_first_message_waits_for_the_handshake_and_then_arrives"
sys.exit(pytest.main(["-q", "tests/swim/test_swim.py", handshake, "-k", "not no_module_looks"]))
"""
    run_released(FIRST, tmp_path, "-c", program)


@pytest.mark.alone
@pytest.mark.parametrize("release", FOR_SLOW_TESTS, ids=str)
def test_the_released_demo_runs_the_current_daemon(release, tmp_path):
    run_released(release, tmp_path, "-m", "examples.demo", "--gateways=3", "--clients=6", "--out=out")


@pytest.mark.alone
@pytest.mark.parametrize(
    ("release", "test"),
    [
        (BEFORE, "test_second_implementation.py"),
        pytest.param(THIRD, "test_second_implementation.py", marks=pytest.mark.long),
        pytest.param(
            THIRD, "test_applications.py::test_the_example_counts_a_failover", marks=pytest.mark.long
        ),
        pytest.param(FOURTH, "test_second_implementation.py", marks=pytest.mark.long),
        pytest.param(
            FOURTH,
            "features/applications/test_applications.py::test_the_example_counts_a_failover",
            marks=pytest.mark.long,
        ),
        pytest.param(FIFTH, "test_second_implementation.py", marks=pytest.mark.long),
        pytest.param(
            FIFTH,
            "features/applications/test_applications.py::test_the_example_counts_a_failover",
            marks=pytest.mark.long,
        ),
        pytest.param(SIXTH, "test_second_implementation.py", marks=pytest.mark.long),
        pytest.param(
            SIXTH,
            "features/applications/test_applications.py::test_the_example_counts_a_failover",
            marks=pytest.mark.long,
        ),
        (LATEST, "test_second_implementation.py"),
        (LATEST, "features/applications/test_applications.py::test_the_example_counts_a_failover"),
    ],
    ids=str,
)
def test_the_released_observer_and_application_work_with_the_current_daemon(release, test, tmp_path):
    run_released(release, tmp_path, "-m", "pytest", "-q", f"tests/daemon/{test}")
