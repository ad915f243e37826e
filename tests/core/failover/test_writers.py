"""The fields of a client's state are assigned only in the module that defines them."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

import gossipsa
from gossipsa.core.failover.client_context import ClientContext
from gossipsa.core.failover.client_contexts import ClientContexts
from gossipsa.core.failover.part import FailoverComponent
from gossipsa.core.parts import Parts
from tests.product_files import product_files

ROOT = Path(gossipsa.__file__).parent
HOME = ClientContext.end_ownership.__globals__
FIELDS = {
    field
    for kind in HOME.values()
    if isinstance(kind, type)
    and issubclass(kind, msgspec.Struct)
    and kind.__module__ == ClientContext.__module__
    for field in kind.__struct_fields__
}
WAYS_TO_A_CASE = re.compile(
    "|".join(
        rf"from {kind.__module__} import"
        for kind in (ClientContext, ClientContexts, FailoverComponent, Parts)
    )
)
"""A module can get hold of a case only if it imports from one of these."""
OTHER_OBJECTS = {"self", "redirect", "owned", "probe", "home"}
"""Variables and fields that hold no region, though some of their fields have the same names."""
MUTATORS = {"add", "append", "clear", "discard", "pop", "remove", "setdefault", "update"}


def writes(source: str) -> Iterator[str]:
    """Yield each field of a region that the source assigns, deletes or changes in place."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Attribute(ctx=ast.Store() | ast.Del()):
                target: ast.expr = node
            case ast.Subscript(ctx=ast.Store() | ast.Del(), value=target):
                pass
            case ast.Call(func=ast.Attribute(value=target, attr=method)) if method in MUTATORS:
                pass
            case _:
                continue
        is_field = isinstance(target, ast.Attribute) and target.attr in FIELDS
        if is_field and ast.unparse(target).split(".")[-2] not in OTHER_OBJECTS:
            yield f"line {target.lineno}: {ast.unparse(target)}"


def test_no_other_module_writes_a_field_of_a_case() -> None:
    sources = {path: path.read_text() for path in product_files() if path != Path(HOME["__file__"])}
    users = {path: text for path, text in sources.items() if WAYS_TO_A_CASE.search(text)}
    assert len(users) > 20
    found = [f"{path.relative_to(ROOT)}, {write}" for path, text in users.items() for write in writes(text)]
    assert not found, "give the region a method for this:\n" + "\n".join(found)


@pytest.mark.parametrize(
    "statement",
    [
        "case.attempt.over = True",
        "attempt.sendings += 1",
        "call, case.ended_call = case.ended_call, None",
        "del attempt.asked[name]",
        "case.claims.open.clear()",
        "self._contexts.open(client).installed.released = None",
    ],
)
def test_each_way_of_writing_is_found(statement: str) -> None:
    assert len(list(writes(statement))) == 1
