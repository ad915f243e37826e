"""The core is deterministic. import-linter checks that it does no IO; this file checks its randomness."""

from __future__ import annotations

import ast
from pathlib import Path

import gossipsa

ROOT = Path(gossipsa.__file__).parent


def test_core_takes_randomness_from_outside() -> None:
    """The core may name the class `Random`, but not use the module's shared generator."""
    files = [
        path for package in ("core", "wire", "ikev2", "ipsec") for path in (ROOT / package).rglob("*.py")
    ]
    assert len(files) > 100
    for path in files:
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Import):
                assert "random" not in {alias.name for alias in node.names}, path
            elif isinstance(node, ast.ImportFrom) and node.module == "random":
                assert [alias.name for alias in node.names] == ["Random"], path
