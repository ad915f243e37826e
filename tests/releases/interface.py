"""Prints the public interface of the gossipsa in the working directory, as JSON.

    python -P .../tests/releases/interface.py

It runs as a process of its own, because two releases cannot be imported under one package name. The output
maps each item, such as "flag gossipsa status --json", to its parameters if it is callable, or else to null.
"""

from __future__ import annotations

import argparse
import ast
import contextlib
import enum
import importlib.util
import inspect
import json
import pkgutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

sys.path.insert(0, "")

import gossipsa
from gossipsa import cli, config
from gossipsa.config_table import ConfigTable, key_of_field, settings_fields
from gossipsa.daemon import admin

Parameters = list[tuple[str, str, bool]]
"""Name, kind, and whether a caller must pass it."""
Item = tuple[str, Parameters | None]

_CONFIGURATION = '[gateway]\nlisten = "127.0.0.1:7946"\n'
_VARIADIC = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)


def python_names() -> Iterator[Item]:
    """Modules, their public names, and the public members of classes."""
    present = [found.name for found in pkgutil.walk_packages(gossipsa.__path__, "gossipsa.")]
    moved = importlib.util.find_spec("gossipsa.compat") and importlib.import_module("gossipsa.compat")
    for path in present + (moved.old_paths() if moved else []):
        if "._" in path:
            continue
        module = importlib.import_module(path)
        yield f"module {path}", None
        defined = _defined_in(module) if path in present else set()
        for name in dir(module):
            value = getattr(module, name)
            if name.startswith("_") or isinstance(value, ModuleType):
                continue
            # An import is no promise, but a name that has moved may be kept by one.
            kind = "name" if name in defined else "imported"
            is_ours = getattr(value, "__module__", "").startswith("gossipsa")
            yield f"{kind} {path}:{name}", _parameters(value) if is_ours else None
            if is_ours and inspect.isclass(value):
                for member, parameters in _members(value):
                    yield f"{kind} {path}:{name}.{member}", parameters


def _defined_in(module: ModuleType) -> set[str]:
    names = set(getattr(module, "__all__", ()))
    for node in ast.parse(Path(module.__file__ or "").read_text()).body:
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
                names.add(node.name)
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                names.add(name)
    return names


def _members(kind: type) -> Iterator[Item]:
    for base in kind.__mro__:
        if base.__module__.startswith("gossipsa"):
            for name in (*vars(base), *vars(base).get("__annotations__", ())):
                if not name.startswith("_"):
                    value = getattr(kind, name, None)
                    yield name, _parameters(value) if inspect.isroutine(value) else None
                    if hasattr(value, "former_signature"):
                        yield f"{name} also", _listed(value.former_signature)


def _parameters(value: object) -> Parameters | None:
    if not callable(value) or isinstance(value, enum.EnumType):
        return None
    try:
        return _listed(inspect.signature(value))
    except (TypeError, ValueError, NameError):
        return None


def _listed(signature: inspect.Signature) -> Parameters:
    return [
        (name, each.kind.name, each.default is each.empty and each.kind not in _VARIADIC)
        for name, each in signature.parameters.items()
    ]


def commands() -> Iterator[Item]:
    """Commands, with their flags and the number of their positional arguments."""
    yield from _arguments(_parser_for(), "gossipsa")


def _parser_for(*arguments: str) -> argparse.ArgumentParser:
    """The parser that `main` builds. Every release loads a command only when it is named."""
    built: list[argparse.ArgumentParser] = []

    def capture(parser: argparse.ArgumentParser, *_: object) -> None:
        built.append(parser)
        raise SystemExit

    original = argparse.ArgumentParser.parse_args
    argparse.ArgumentParser.parse_args = capture
    with contextlib.suppress(SystemExit):
        cli.main(arguments)
    argparse.ArgumentParser.parse_args = original
    return built[0]


def _arguments(parser: argparse.ArgumentParser, command: str) -> Iterator[Item]:
    yield f"command {command}", None
    positionals = 0
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for name in action.choices:
                loaded = _subcommands(_parser_for(name)) if command == "gossipsa" else action.choices
                yield from _arguments(loaded[name], f"{command} {name}")
            continue
        positionals += not action.option_strings
        for flag in action.option_strings or [f"#{positionals}"]:
            yield f"flag {command} {flag}", None
            yield from ((f"flag {command} {flag} {choice}", None) for choice in action.choices or ())


def _subcommands(parser: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    return next(each.choices for each in parser._actions if isinstance(each, argparse._SubParsersAction))


def settings() -> Iterator[Item]:
    """The keys that loading a configuration looks for, with their choices."""
    found: list[str] = []

    def note(table: ConfigTable, key: str) -> None:
        found.append(f"{table.path}.{key}".lstrip("."))

    def record(name: str) -> None:
        original = getattr(ConfigTable, name)

        def recording(table: ConfigTable, first: Any, *rest: Any, **named: Any) -> Any:
            if name == "take_settings":
                for field in settings_fields(first) - named.get("exclude", frozenset()):
                    note(table, key_of_field(field))
            else:
                note(table, first)
                for choice in rest[0] if name == "take_choice" else ():
                    note(table, f"{first} = {choice}")
            return original(table, first, *rest, **named)

        setattr(ConfigTable, name, recording)

    for name in list(vars(ConfigTable)):
        if name.startswith("take") or name == "__contains__":
            record(name)
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "gossipsa.toml")
        file.write_text(_CONFIGURATION)
        config.load_configuration(file)
    return ((f"setting {key}", None) for key in found)


def admin_requests() -> Iterator[Item]:
    """The admin operations: their table, and the strings that its `match` statements compare with."""
    for node in ast.walk(ast.parse(inspect.getsource(inspect.getmodule(admin.AdminRequests)))):
        if isinstance(node, ast.MatchValue) and isinstance(node.value, ast.Constant):
            yield f"request {node.value.value}", None
    yield from ((f"request {op}", None) for op in getattr(admin, "_QUESTIONS", ()))
    yield from ((f"request {op}", None) for op in getattr(admin, "OPERATIONS", ()))


if __name__ == "__main__":
    json.dump(dict([*python_names(), *commands(), *admin_requests(), *settings()]), sys.stdout)
