"""The product works with the lowest versions that pyproject.toml allows, and needs no other package."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

REPOSITORY = Path(__file__).parents[2]
IMPORT_ALL = """
import importlib, pkgutil, gossipsa
for module in pkgutil.walk_packages(gossipsa.__path__, "gossipsa."):
    if not module.name.endswith("__main__"):
        importlib.import_module(module.name)
"""
TESTS = (
    "tests/cli/setup/plan/test_toml_edit.py",
    "tests/cli/system/test_completion.py",
    "tests/daemon/settings/test_config.py",
    "tests/releases/test_stored_files.py",
    "tests/backends/addresses",
    "tests/wire/test_noise.py",
)


def run(*command: str | Path) -> None:
    done = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-4000:]


@pytest.mark.lab
@pytest.mark.long
def test_minimum_versions_work(tmp_path: Path) -> None:
    dependencies = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]["dependencies"]
    lowest = [dependency.replace(">=", "==") for dependency in dependencies]
    python = tmp_path / "bin/python"
    run(sys.executable, "-m", "venv", tmp_path)
    run(python, "-m", "pip", "install", *lowest)
    run(python, "-c", IMPORT_ALL)
    run(python, "-m", "pip", "install", *lowest, "pytest", "pytest-trio", "pytest-xdist", "hypothesis")
    run(python, "-m", "pytest", "-p", "no:cacheprovider", *TESTS)
