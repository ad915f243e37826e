"""The parts are complete when they are constructed, and reach higher layers only by notifications."""

import ast
import inspect
import re
from collections.abc import Iterator
from pathlib import Path

import gossipsa
from gossipsa.core.clients.notification_router import NotificationRouter
from gossipsa.core.clients.parts import Parts
from gossipsa.core.failover.state.notifications import Notifications

_PRODUCT = Path(gossipsa.__file__).parent
_OPTIONAL = {
    # Without this callback, gossip only takes longer.
    "stream_only",
}


def _defaults(tree: ast.AST) -> Iterator[tuple[str, ast.expr | None]]:
    """Yield the annotated attributes and the optional parameters of constructors, with their values."""
    for node in ast.walk(tree):
        if isinstance(node, ast.AnnAssign):
            yield ast.unparse(node.target), node.value
        elif isinstance(node, ast.FunctionDef) and node.name == "__init__":
            yield from zip((each.arg for each in node.args.kwonlyargs), node.args.kw_defaults, strict=True)
            yield from zip(
                (each.arg for each in node.args.args[::-1]), node.args.defaults[::-1], strict=False
            )


def test_core_has_no_silent_default_for_a_callback() -> None:
    silent = {
        name
        for path in (_PRODUCT / "core").rglob("*.py")
        for name, value in _defaults(ast.parse(path.read_text()))
        if isinstance(value, ast.Lambda)
        or getattr(value, "id", "") in ("tuple", "str", "bool", "dict", "list")
    }
    assert silent == _OPTIONAL, "make it a required parameter"


def test_parts_change_no_other_part_while_they_are_constructed():
    assigned = {
        ast.unparse(node)
        for node in ast.walk(ast.parse(inspect.getsource(Parts)))
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
    }
    assert "self.coordinator" in assigned
    assert {each for each in assigned if not re.fullmatch(r"self\.\w+", each)} == set()


def test_every_notification_is_sent_and_routed():
    declared = {name for name in dir(Notifications) if not name.startswith("_")}
    sources = "".join(path.read_text() for path in (_PRODUCT / "core").rglob("*.py"))
    assert set(re.findall(r"self\._(?:notifications|observer)\.(\w+)\(", sources)) == declared
    assert {name for name in vars(NotificationRouter) if not name.startswith("_")} == declared
