"""The daemon passes every callback for which a component has a default that does nothing.

`require_wired` checks this at startup. The source is searched too, for defaults that it cannot recognise.
"""

import ast
import inspect
import os
from pathlib import Path

import pytest
import trio

import gossipsa
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.daemon import service
from tests.daemon.test_three_gateways import _power_up


def _does_nothing(default):
    if isinstance(default, ast.Call) and getattr(default.func, "id", "") == "Unwired":
        return True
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
    assert not optional - passed


@pytest.mark.parametrize(
    ("forgotten", "named"),
    [
        ("self.gateway.inspection.unreported = ", "Inspection.unreported"),
        ("inspection.list_ikev1_with", "Inspection.ikev1"),
    ],
)
async def test_daemon_with_a_forgotten_connection_does_not_start(forgotten, named, tmp_path, monkeypatch):
    names = dict(vars(service))
    exec(inspect.getsource(service).replace(forgotten, ""), names)
    monkeypatch.setattr(service, "Service", names["Service"])
    (files,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    async with trio.open_nursery() as nursery:
        host, _ = await nursery.start(_power_up, files, nursery)
        with pytest.raises(TypeError, match=named):
            await host.start()
        nursery.cancel_scope.cancel()
