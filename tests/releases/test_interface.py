"""Everything that a released version offered is still offered: see `interface.py` for what is compared."""

from __future__ import annotations

import importlib
import json
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest

from tests.releases.earlier_release import FIRST, RELEASES, ROOT, Release

Parameters = list[tuple[str, str, bool]]
Interface = Mapping[str, Parameters | None]

_REDEFINED = Path(__file__).with_name("redefined_in_0_2.txt")
_PYTHON_PAGE = "docs/reference/python.md"
_OFFERING_ALL_NAMES = RELEASES[:6]
"""Versions up to 0.6.0. Later ones offer only the Python names on their page."""
_POSITIONAL = ("POSITIONAL_ONLY", "POSITIONAL_OR_KEYWORD")


def interface_of(source: Path) -> Interface:
    script = [sys.executable, "-P", str(Path(__file__).with_name("interface.py"))]
    return json.loads(subprocess.check_output(script, cwd=source))


def breaks(released: Interface, current: Interface) -> Iterator[str]:
    """One line for each use of the released interface that the current one would refuse."""
    for item, parameters in released.items():
        if item.startswith("imported "):
            continue
        found = item if item in current else item.replace("name ", "imported ", 1)
        if found not in current:
            yield f"{item} is gone"
        elif parameters not in (None, current.get(f"{found} also")) and (now := current[found]) is not None:
            yield from (f"{item}: {change}" for change in _changes(parameters, now))


def _changes(released: Parameters, current: Parameters) -> Iterator[str]:
    now = {name: (index, kind) for index, (name, kind, _) in enumerate(current)}
    for index, (name, kind, _) in enumerate(released):
        if name not in now:
            yield f"parameter {name} is gone"
        elif kind in _POSITIONAL and (now[name][0] != index or now[name][1] not in _POSITIONAL):
            yield f"parameter {name} has lost its position"
    required = {name for name, _, is_required in released if is_required}
    for name, _, is_required in current:
        if is_required and name not in required:
            yield f"parameter {name} needs a default"


def _concerns(line: str, name: str) -> bool:
    """True if a line of `breaks` is about this name, or about a member of it."""
    return line.partition(" ")[2].startswith(tuple(f"gossipsa.{name}{end}" for end in " .:"))


def documented(interface: Interface, page: str) -> Interface:
    """Leave out the Python names that are not on a release's python.md. A listed class has its members."""
    listed = set()
    for section in page.split("\n### `")[1:]:
        module = section.partition("`")[0]
        listed |= {module, *(f"{module}:{name}" for name in re.findall(r"(?m)^\| `(\w+)", section))}
    return {
        item: parameters
        for item, parameters in interface.items()
        if not (python := re.match(r"(?:module|name) ([\w.]+(?::\w+)?)", item)) or python[1] in listed
    }


@pytest.fixture(scope="module")
def current() -> Interface:
    return interface_of(ROOT)


@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_released_interface_is_still_offered(release: Release, current: Interface, tmp_path: Path) -> None:
    released = interface_of(release.source())
    if release not in _OFFERING_ALL_NAMES:
        release.unpack(tmp_path, _PYTHON_PAGE)
        released = documented(released, (tmp_path / _PYTHON_PAGE).read_text())
    assert {"flag gossipsa status --json", "setting replication.replicas", "request drain"} <= set(released)
    found = list(breaks(released, current))
    if release is FIRST:
        listed = [line for line in _REDEFINED.read_text().splitlines() if line and not line.startswith("#")]
        assert [name for name in listed if not any(_concerns(each, name) for each in found)] == []
        found = [each for each in found if not any(_concerns(each, name) for name in listed)]
    assert not found, "\n".join(found)


def test_only_documented_python_names_are_offered_from_now_on(current: Interface) -> None:
    page = (ROOT / _PYTHON_PAGE).read_text()
    offered = documented(current, page)
    assert {"name gossipsa.api:AdminClient.watch", "module gossipsa.api", "request drain"} <= set(offered)
    assert "name gossipsa.core.clients.clients:Clients.why_not_served" in current.keys() - offered.keys()
    assert "._" not in page


def test_path_that_version_0_6_has_documented_stays() -> None:
    assert importlib.import_module("gossipsa.backends.kernel.xfrm.preload").preload_ciphers


def test_breaking_changes_are_found() -> None:
    a, b = ("a", "POSITIONAL_OR_KEYWORD", True), ("b", "POSITIONAL_OR_KEYWORD", False)
    released = {"name m:f": [a, b], "imported m:Path": None}
    assert not list(breaks(released, {"imported m:f": [a, b, ("c", "KEYWORD_ONLY", False)]}))
    for changed in ([a], [b, a], [a, b, ("c", "KEYWORD_ONLY", True)], [a, ("b", b[1], True)]):
        assert list(breaks(released, {"name m:f": changed}))
    assert list(breaks(released, {})) == ["name m:f is gone"]
