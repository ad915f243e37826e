"""The Ansible example passes ansible-lint. `tests/lab/test_fleet.py` runs it."""

import os
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest


@pytest.mark.slow
@pytest.mark.skipif(find_spec("ansiblelint") is None, reason="needs ansible-lint")
def test_role_passes_the_strictest_profile(tmp_path):
    project = shutil.copytree(Path(__file__).parents[1] / "examples/ansible", tmp_path / "ansible")
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    done = subprocess.run(
        [sys.executable, "-m", "ansiblelint", "--offline", "--strict", "--profile", "production"],
        cwd=project,
        env={**os.environ, "PATH": path, "HOME": str(tmp_path), "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
