"""Each bug of `tools/mutate/planted_bugs.py` fails its test. `test_guards.py` checks that CI runs those."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tools.mutate.planted_bugs import PLANTED_BUGS


@pytest.mark.parametrize("name", PLANTED_BUGS)
def test_bug_still_has_its_place(name):
    compile(PLANTED_BUGS[name].source(), name, "exec")


@pytest.mark.parametrize("name", PLANTED_BUGS)
def test_bug_is_caught(name):
    done = subprocess.run(
        [sys.executable, "-m", "tools.mutate.planted", name],
        cwd=Path(__file__).parents[1],
        env=os.environ | {"PYTEST_ADDOPTS": ""},
        capture_output=True,
        text=True,
        check=False,
    )
    if done.stdout.endswith("its test was skipped\n"):
        pytest.skip(done.stdout)
    assert done.returncode == 0, done.stdout + done.stderr
