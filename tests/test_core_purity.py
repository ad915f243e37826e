"""The core does no IO: what it imports says so."""

from __future__ import annotations

import ast
import subprocess
import sys
from pathlib import Path

import pytest

import gossipsa

ROOT = Path(gossipsa.__file__).parent
FORBIDDEN = {
    "asyncio",
    "os",
    "secrets",
    "select",
    "signal",
    "socket",
    "subprocess",
    "threading",
    "time",
    "trio",
}
_BELOW_TAKEOVER = {"calls", "doors", "replication", "wire", "ikev2", "ipsec"}
_ON_TAKEOVER = ("message_ids", "leases", "movability")
_ON_MESSAGE_IDS = ("moves", "restart")
PACKAGES = ("swim", "takeover", "addresses", *_ON_MESSAGE_IDS, *_ON_TAKEOVER, *sorted(_BELOW_TAKEOVER))
CORE = sorted(path for package in (*PACKAGES, "core", "mesh") for path in (ROOT / package).glob("*.py"))
SHARED = {"effects", "inputs", "outbox", "peers", "settings", "timers"}
"""Of core/: what its parts are given, and give. All else there is made of the parts."""
MAY_IMPORT = {
    "ipsec": {"ipsec"},
    "wire": {"wire", "ipsec"},
    "ikev2": {"ikev2", "ipsec"},
    "swim": {"swim"},
    "replication": {"replication", "wire", "ipsec"},
    "doors": {"doors", "replication", "wire", "ikev2", "ipsec"},
    "calls": {"calls", "replication", "ikev2", "ipsec"},
    "takeover": {"takeover", *_BELOW_TAKEOVER},
    **{package: {package, "takeover", *_BELOW_TAKEOVER} for package in _ON_TAKEOVER},
    **{package: {package, "message_ids", "takeover", *_BELOW_TAKEOVER} for package in _ON_MESSAGE_IDS},
    "addresses": {"addresses", "restart", "takeover", "replication", "wire", "ikev2", "ipsec"},
}


def imported(path: Path) -> set[str]:
    names: set[str] = set()
    for node in ast.walk(ast.parse(path.read_text())):
        if isinstance(node, ast.Import):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            names.add(node.module)
            names.update(f"{node.module}.{alias.name}" for alias in node.names)
    return names


@pytest.mark.parametrize("path", CORE, ids=lambda path: str(path.relative_to(ROOT)))
def test_core_imports_nothing_that_does_io(path: Path) -> None:
    assert not {name.split(".")[0] for name in imported(path)} & FORBIDDEN


@pytest.mark.parametrize("path", CORE, ids=lambda path: str(path.relative_to(ROOT)))
def test_core_takes_randomness_from_outside(path: Path) -> None:
    used = {name for name in imported(path) if name == "random" or name.startswith("random.")}
    assert used <= {"random", "random.Random"}
    assert "import random" not in path.read_text()


@pytest.mark.parametrize("package", MAY_IMPORT)
def test_imports_go_down_only(package: str) -> None:
    for path in (ROOT / package).glob("*.py"):
        packages = {
            name.split(".")[1] for name in imported(path) if name.startswith("gossipsa.") and "." in name
        }
        assert packages & set(PACKAGES) <= MAY_IMPORT[package], path


@pytest.mark.parametrize("package", MAY_IMPORT)
def test_parts_know_nothing_of_what_is_made_of_them(package: str) -> None:
    for path in (ROOT / package).glob("*.py"):
        modules = {name.split(".")[2] for name in imported(path) if name.startswith("gossipsa.core.")}
        assert modules <= SHARED, path


def test_daemon_starts_without_what_it_may_never_need() -> None:
    """`cryptography` and `pyroute2` are large, so the daemon imports them only when it uses them."""
    code = """
import sys
from gossipsa.cli.commands import build_parser
build_parser(loaded=frozenset(["run"]))
import gossipsa.config, gossipsa.daemon.main
print(*sorted({"cryptography", "pyroute2"} & set(sys.modules)))
"""
    run = subprocess.run([sys.executable, "-c", code], check=True, capture_output=True, text=True)
    assert (run.stdout, run.stderr) == ("\n", "")
