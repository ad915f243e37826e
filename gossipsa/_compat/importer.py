"""Keeps the import paths of earlier releases working.

`table` lists the modules that have moved. Importing an old path gives a proxy module for the
attributes of the current one. A module that was replaced lies in `_released` and is loaded from there. The
product itself imports neither kind.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType
from typing import Any

from gossipsa._compat import retired_members
from gossipsa._compat.table import MOVED, MOVED_FROM_0_1, MOVED_FROM_0_3, MOVED_FROM_0_5, RENAMED

_PREFIX = "gossipsa."
_RETIRED = os.path.join(os.path.dirname(os.path.dirname(__file__)), "_released")
_CURRENT = MOVED_FROM_0_1 | MOVED_FROM_0_5 | MOVED_FROM_0_3 | MOVED
_PACKAGES = {old.rpartition(".")[0] for old in _CURRENT}
_RELEASED = {
    _PREFIX + current: _PREFIX + old
    for old, current in (MOVED_FROM_0_5 | MOVED_FROM_0_3 | MOVED).items()
    if old not in _PACKAGES
}


def install() -> None:
    """Make the old paths importable.

    The finder goes first: a `__pycache__` left in an old package's directory would otherwise be imported as
    an empty namespace package.
    """
    sys.meta_path.insert(0, _OldPathImporter())


def old_paths() -> list[str]:
    """Every old module path that can still be imported."""
    return [_PREFIX + old for old in _CURRENT] + _retired_paths()


def _retired_paths() -> list[str]:
    files = (
        os.path.relpath(os.path.join(directory, name), _RETIRED)
        for directory, _, names in os.walk(_RETIRED)
        for name in names
        if name.endswith(".py")
    )
    paths = (file.removesuffix(".py").removesuffix("/__init__").replace("/", ".") for file in files)
    return sorted(_PREFIX + path for path in paths if not path.startswith("_"))


def released_path(module: str) -> str:
    """The path that a module first had, from 0.2.0 on. Log filters match it in events' `logger`."""
    return _RELEASED.get(module, module)


class _OldModule(ModuleType):
    """Stands for a module under its old path."""

    def __getattr__(self, name: str) -> Any:
        if name == "__all__":
            return [each for each in dir(self) if not each.startswith("_")]
        if name.startswith("__"):
            raise AttributeError(name)
        old = self.__name__.removeprefix(_PREFIX)
        if f"{old}.{name}" in _CURRENT:
            return import_module(f"{self.__name__}.{name}")
        return getattr(*self._locate(name))

    def __setattr__(self, name: str, value: object) -> None:
        if self._is_own(name) or (isinstance(value, ModuleType) and "__path__" in vars(self)):
            super().__setattr__(name, value)
        else:
            setattr(*self._locate(name), value)

    def __delattr__(self, name: str) -> None:
        if self._is_own(name):
            super().__delattr__(name)
        else:
            delattr(*self._locate(name))

    def _is_own(self, name: str) -> bool:
        """The import system's attributes, submodules and retired names belong to the proxy."""
        return name.startswith("__") or name in vars(self)

    def _locate(self, name: str) -> tuple[ModuleType, str]:
        """Return the current module and name of an attribute."""
        old = self.__name__.removeprefix(_PREFIX)
        path, _, current = RENAMED.get(old, {}).get(name, name).rpartition(":")
        return import_module(_PREFIX + (path or _CURRENT[old])), current

    def __dir__(self) -> list[str]:
        old = self.__name__.removeprefix(_PREFIX)
        names = (*dir(import_module(_PREFIX + _CURRENT[old])), *RENAMED.get(old, ()), *vars(self))
        return sorted({name for name in names if not name.startswith("__")})


class _OldPathImporter:
    """A finder and loader for `sys.meta_path`."""

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        old = name.removeprefix(_PREFIX)
        if old == name:
            return None
        if old in _CURRENT:
            # The base class `importlib.abc.Loader` is optional, and slow to import.
            return ModuleSpec(name, self, is_package=old in _PACKAGES)  # type: ignore[arg-type]
        spec = PathFinder.find_spec(name, [os.path.join(_RETIRED, *old.split(".")[:-1])])
        # A directory without `__init__.py` only holds the retired modules of a current package.
        if spec is None or spec.origin is None:
            spec = PathFinder.find_spec(name, path)
        if spec and spec.origin and spec.origin.endswith(".py") and retired_members.exist(name):
            spec.loader = retired_members.Loader(name, spec.origin)
        return spec

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return _OldModule(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        module.__doc__ = import_module(_PREFIX + _CURRENT[module.__name__.removeprefix(_PREFIX)]).__doc__
        if retired_members.exist(module.__name__):
            # Under an old path, a retired name replaces the current one.
            retired = retired_members.load(module.__name__)
            for name in retired_members.names(module.__name__):
                vars(module)[name] = getattr(retired, name)
