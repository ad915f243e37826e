"""Keeps single retired names importable from a module that is still in use.

`_released/_members/a/b.py` holds the retired names of `gossipsa.a.b`: what the file defines, or imports with
`as`. If the module still has a class of the same name, the file's class holds only its retired members. The
file runs when a program first uses one of them, so it never runs in the product.
"""

from __future__ import annotations

import ast
import os
import sys
from collections.abc import Iterator
from functools import cache
from importlib.machinery import SourceFileLoader
from importlib.util import module_from_spec, spec_from_file_location
from types import ModuleType
from typing import Any

_DIRECTORY = os.path.join(os.path.dirname(os.path.dirname(__file__)), "_released", "_members")


def _file_of(module: str) -> str:
    return os.path.join(_DIRECTORY, *module.split(".")[1:]) + ".py"


def exist(module: str) -> bool:
    """Return True if a module has retired names."""
    return os.path.exists(_file_of(module))


def names(module: str) -> dict[str, list[str]]:
    """Return the retired names of a module, each with its members if it is a class. Runs none of them."""
    with open(_file_of(module), "rb") as file:
        return dict(_definitions(ast.parse(file.read()).body))


def _definitions(body: list[ast.stmt]) -> Iterator[tuple[str, list[str]]]:
    for node in body:
        match node:
            case ast.ClassDef(name):
                yield name, [member for member, _ in _definitions(node.body)]
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
                yield name, []
            case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name), value=ast.expr()):
                yield name, []
            case ast.ImportFrom():
                yield from ((each.asname, []) for each in node.names if each.asname)


@cache
def load(module: str) -> ModuleType:
    """Run the file with the retired names of a module."""
    spec = spec_from_file_location(module.replace(".", "._released._members.", 1), _file_of(module))
    assert spec is not None
    assert spec.loader is not None
    loaded = sys.modules[spec.name] = module_from_spec(spec)
    spec.loader.exec_module(loaded)
    return loaded


class Loader(SourceFileLoader):
    """Loads a current module, and adds its retired names."""

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        current, retired = vars(module), names(self.name)
        for owner in retired.keys() & current.keys():
            for name in retired[owner]:
                if name not in vars(current[owner]):
                    setattr(current[owner], name, _RetiredMember(self.name, owner, name))

        def retired_name(name: str) -> Any:
            if name not in retired:
                raise AttributeError(f"module {self.name!r} has no attribute {name!r}")
            return getattr(load(self.name), name)

        current.update(__getattr__=retired_name, __dir__=lambda: sorted({*current, *retired}))


class _RetiredMember:
    """A descriptor for a retired method, property or constant of a current class."""

    def __init__(self, module: str, owner: str, name: str) -> None:
        self._module, self._owner, self._name = module, owner, name

    def _member(self) -> Any:
        return vars(getattr(load(self._module), self._owner))[self._name]

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        member = self._member()
        return member.__get__(instance, owner) if hasattr(member, "__get__") else member

    def __set__(self, instance: object, value: object) -> None:
        self._member().__set__(instance, value)
