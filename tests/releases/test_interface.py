"""Every use of the Python names on the previous release's python.md still works."""

import json
import subprocess
import sys
from pathlib import Path

from tests.releases.earlier_release import LATEST, ROOT

_PAGE = "docs/reference/python.md"
_POSITIONAL = ("POSITIONAL_ONLY", "POSITIONAL_OR_KEYWORD")
_ANNOUNCED = {
    "gossipsa.core.gateway:Gateway: parameter optional_effects is gone",
    "gossipsa.core.model.effects:OPTIONAL_EFFECTS is gone",
    "gossipsa.core.model.effects:StartForwarding is gone",
    "gossipsa.core.model.effects:FreezeIke: parameter hidden is gone",
    "gossipsa.core.model.effects:FreezeIke: parameter awaits_reports has lost its position",
    "gossipsa.core.model.inputs:ForwardingStarted is gone",
    "gossipsa.core.model.inputs:ClientDeleted: parameter is_premature is gone",
    *(f"gossipsa.core.model.inputs:Deletion.{each} is gone" for each in ("CLOSED", "FORCED", "PENDING")),
}
"""The breaks that the changelog lists. Empty it after a release."""


def interface_of(source, page):
    script = Path(__file__).with_name("interface.py")
    return json.loads(subprocess.check_output([sys.executable, "-P", script, page], cwd=source))


def breaks(released, current):
    """One line for each use of the released interface that the current one would refuse."""
    for name, parameters in released.items():
        if name not in current:
            yield f"{name} is gone"
        elif parameters is not None:
            yield from (f"{name}: {change}" for change in _changes(parameters, current[name] or ()))


def _changes(released, current):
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


def test_documented_python_names_keep_their_parameters(tmp_path):
    LATEST.unpack(tmp_path, _PAGE)
    page = tmp_path / _PAGE
    released = interface_of(LATEST.source(), page)
    assert len(released) >= page.read_text().count("\n| `") > 150
    assert sorted(set(breaks(released, interface_of(ROOT, page))) - _ANNOUNCED) == []


def test_breaking_changes_are_found():
    a, b = ("a", "POSITIONAL_OR_KEYWORD", True), ("b", "POSITIONAL_OR_KEYWORD", False)
    released = {"m:f": [a, b]}
    assert not list(breaks(released, {"m:f": [a, b, ("c", "KEYWORD_ONLY", False)]}))
    for changed in (None, [a], [b, a], [a, b, ("c", "KEYWORD_ONLY", True)], [a, ("b", b[1], True)]):
        assert list(breaks(released, {"m:f": changed}))
    assert list(breaks(released, {})) == ["m:f is gone"]
