"""No rule is switched off by a callback that was never connected."""

import ast
from collections.abc import Iterator
from pathlib import Path

import gossipsa

_PRODUCT = Path(gossipsa.__file__).parent
_OPTIONAL = {
    # SWIM is a layer below `Unwired`. Without this callback, gossip only takes longer.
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
    assert silent == _OPTIONAL, "use Unwired as the default"
