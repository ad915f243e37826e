"""The modules that were released under `examples` can still be imported there."""

from __future__ import annotations

import subprocess
from importlib import import_module

import pytest

from tests.releases.earlier_release import BEFORE, ROOT


def test_released_modules_and_their_names_are_still_there() -> None:
    pattern = r"^(async def|def|class) [A-Za-z]\w*|^[A-Z]\w* ="
    command = ["git", "grep", "-oP", pattern, BEFORE.commit, "--", "examples/demo", "examples/playground"]
    found = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    if found.returncode:
        pytest.skip(f"{BEFORE.commit} is not in this copy of the history")
    for line in found.stdout.splitlines():
        _, file, definition = line.split(":")
        module = import_module(file.removesuffix(".py").replace("/", "."))
        assert hasattr(module, definition.removesuffix(" =").split()[-1]), line
