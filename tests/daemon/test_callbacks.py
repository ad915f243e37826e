"""The daemon passes every callback for which a component has a default that does nothing."""

import ast
import os
from pathlib import Path

import trio

import gossipsa
from gossipsa.cli.demo.mesh_files import LoopbackAddresses, write_mesh
from gossipsa.core.model.ike_daemon import Unreported
from gossipsa.daemon.clients.unreported import UnreportedClients
from gossipsa.daemon.features.stops.stop_drain import StopDrain
from tests.daemon.test_three_gateways import _power_up, until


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
    assert "AddressWatch.flows_written" in optional
    assert not optional - passed


async def test_status_shows_what_only_the_daemon_knows(tmp_path, monkeypatch):
    monkeypatch.setattr(UnreportedClients, "__call__", lambda _: Unreported(7, 12.0))
    monkeypatch.setattr(StopDrain, "obstacle", lambda _: "switched off")
    (files,) = write_mesh(tmp_path, count=1, addresses=LoopbackAddresses(os.urandom), draw=os.urandom)
    async with trio.open_nursery() as nursery:
        host, _ = await nursery.start(_power_up, files, nursery)
        await host.start()

        async def has_obstacle():
            return (await host.ask({"op": "rehearse"}))["stop"].get("obstacle") == "switched off"

        await until(has_obstacle)
        assert (await host.copies())["0"] == 7
        await host.stop()
        nursery.cancel_scope.cancel()
