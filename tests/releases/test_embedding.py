"""The simulator and the demo of version 0.2.0 run unchanged on the current package."""

import subprocess
import sys

import pytest

from tests.releases.earlier_release import BEFORE, ROOT


def run_released(tmp_path, folder, *arguments):
    archive = subprocess.run(
        ["git", "archive", BEFORE.commit, folder], cwd=ROOT, capture_output=True, check=False
    )
    if archive.returncode:
        pytest.skip(f"{BEFORE.commit} is not in this copy of the history: git fetch --unshallow")
    subprocess.run(["tar", "-x"], cwd=tmp_path, input=archive.stdout, check=True)
    (tmp_path / "gossipsa").symlink_to(ROOT / "gossipsa")
    command = [sys.executable, "-m", *arguments]
    return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)


def test_the_released_simulator_drives_the_current_core(tmp_path):
    done = run_released(tmp_path, "sim", "sim", "campaign", "--seeds", "0..1")
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.alone
def test_the_released_demo_runs_the_current_daemon(tmp_path):
    done = run_released(tmp_path, "examples", "examples.demo", "--out", str(tmp_path / "out"))
    assert done.returncode == 0, done.stdout + done.stderr
