"""The mutation tool tells tested conditions from untested ones."""

import os
import subprocess
import sys
from pathlib import Path

SOURCE = """
def limit(number, is_set, is_valid):
    return min(number, 9) if is_set and is_valid else 0
"""
TEST = """
from limits import limit

def test_limit():
    assert limit(5, True, True) == 5
    assert limit(5, False, True) == {expected}
    limit(20, True, True)
"""


def mutate(directory, *, expected):
    (directory / "limits.py").write_text(SOURCE)
    (directory / "test_limits.py").write_text(TEST.format(expected=expected))
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[1]), "PYTEST_ADDOPTS": ""}
    command = [sys.executable, "-m", "tools.mutate", "limits.py", "--tests", "--disable-plugin-autoload"]
    return subprocess.run(
        command, cwd=directory, env=environment, capture_output=True, text=True, check=False
    )


def test_mutants_that_no_test_catches_are_listed(tmp_path):
    assert [*filter(None, mutate(tmp_path, expected=0).stdout.splitlines())] == [
        "limits.py:3: unreached: limit: `is_valid` is True",
        "limits.py:3: survived: limit: min without `9`",
        "3 caught, 1 unreached, 1 survived",
    ]


def test_failing_test_catches_nothing(tmp_path):
    done = mutate(tmp_path, expected=1)
    assert done.returncode
    assert "test_limit fails without a mutant" in done.stdout
