"""The daemon passes every callback for which a component has a default that does nothing.

The core checks this at startup, with `require_wired`.
"""

import ast
from pathlib import Path

import gossipsa


def _does_nothing(default):
    return isinstance(default, ast.Lambda) or getattr(default, "id", "") in (
        "tuple",
        "list",
        "dict",
        "frozenset",
        "bool",
    )


def _optional_callbacks(component):
    for node in component.body:
        if isinstance(node, ast.AnnAssign) and _does_nothing(node.value):
            yield node.target.id
        elif isinstance(node, ast.FunctionDef) and node.name == "__init__":
            for parameter, default in zip(node.args.kwonlyargs, node.args.kw_defaults, strict=True):
                is_none = isinstance(default, ast.Constant) and ast.unparse(parameter.annotation).startswith(
                    "Callable"
                )
                if is_none or _does_nothing(default):
                    yield parameter.arg


def test_every_optional_callback_is_passed():
    optional, passed = set(), set()
    for package in ("daemon", "backends"):
        for path in Path(gossipsa.__file__).with_name(package).rglob("*.py"):
            for node in ast.walk(ast.parse(path.read_text())):
                if isinstance(node, ast.ClassDef):
                    optional.update(f"{node.name}.{each}" for each in _optional_callbacks(node))
                elif isinstance(node, ast.Call) and isinstance(node.func, ast.Name):
                    passed.update(f"{node.func.id}.{each.arg}" for each in node.keywords)
    assert "Verifier.accused" in optional
    assert not optional - passed
