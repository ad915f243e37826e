"""Old import paths lead to the current modules. `test_interface.py` compares them name by name."""

import ast
import importlib
import logging
import re
from unittest import mock

import pytest

from gossipsa._compat import importer as compat
from gossipsa._compat.table import RENAMED
from tests.product_files import PACKAGE, product_files
from tests.releases.earlier_release import LATEST, ROOT


def test_every_old_path_and_name_resolves():
    for path in compat.old_paths():
        module = importlib.import_module(path)
        for name in RENAMED.get(path.removeprefix("gossipsa."), ()):
            assert getattr(module, name) is not None


def test_no_old_path_hides_a_current_module():
    files = [ROOT.joinpath(*path.split(".")) for path in compat.old_paths()]
    assert not [f for f in files if f.with_suffix(".py").exists() or (f / "__init__.py").exists()]


def test_an_old_name_is_the_current_class():
    old = importlib.import_module("gossipsa.takeover.case")
    current = importlib.import_module("gossipsa.core.failover._state.client_context")
    assert old.Case is current.ClientContext


def test_a_patch_of_an_old_path_reaches_the_product_and_can_be_undone():
    current = importlib.import_module("gossipsa.core.failover._ownership.conflict")
    original = current.resolve_owner
    for target in ("gossipsa.core.failover.conflict.resolve_owner", "gossipsa.takeover.conflict.whose"):
        with mock.patch(target) as patched:
            assert current.resolve_owner is patched
        assert current.resolve_owner is original


def test_unknown_paths_and_names_are_still_errors():
    with pytest.raises(ModuleNotFoundError):
        importlib.import_module("gossipsa.takeover.nothing")
    with pytest.raises(AttributeError):
        _ = importlib.import_module("gossipsa.takeover.states").nothing


def test_events_name_loggers_by_their_released_paths():
    follower = importlib.import_module("gossipsa.backends.strongswan._exporting.follower")
    assert follower.logger is logging.getLogger(follower.__name__)
    assert compat.released_path(follower.logger.name) == "gossipsa.strongswan.follower"


def test_new_modules_are_private():
    released = LATEST.source() / "gossipsa"
    paths = (file.relative_to(PACKAGE) for file in product_files())
    public = (path for path in paths if not re.search(r"(^|/)_[^_]", str(path)))
    new = [str(path) for path in public if not (released / path).exists()]
    assert not new, "a public path is kept for good: start the name of the module or its package with `_`"


def imported_by(source: str) -> set[str]:
    """Every dotted name that the source imports, also inside functions or by a string."""
    found = set()
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Import(names):
                found.update(each.name for each in names)
            case ast.ImportFrom(module, names):
                found.update((module, *(f"{module}.{each.name}" for each in names)))
            case ast.Call(
                ast.Name("import_module") | ast.Attribute(attr="import_module"), [ast.Constant(path)]
            ):
                found.add(path)
    return found


def test_the_product_imports_no_old_path_and_no_retired_module():
    old = set(compat.old_paths())
    assert old & imported_by("def f():\n    from gossipsa import effects") == {"gossipsa.effects"}
    found = {str(file): used for file in product_files() if (used := old & imported_by(file.read_text()))}
    assert found == {}
