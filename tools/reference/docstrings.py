"""Reads the docstrings of classes and of their fields. Python keeps the latter only in the source."""

import ast
import inspect
from functools import cache
from itertools import pairwise
from pathlib import Path


class UndocumentedError(Exception):
    """Something that belongs in the reference has no description."""


def class_text(owner: type) -> str:
    """The first paragraph of a class's docstring."""
    return _first_paragraph(ast.get_docstring(_definition(owner)) or "")


def field_text(owner: type, name: str) -> str:
    """The first paragraph of the docstring of a field or enum member. Later ones are for developers."""
    texts = field_texts(owner)
    if name not in texts:
        raise UndocumentedError(f"{owner.__name__}.{name} is in the reference, so it needs a docstring")
    return texts[name]


def field_texts(owner: type) -> dict[str, str]:
    """The first paragraphs for all fields that have a docstring, by name."""
    texts = {}
    for before, after in pairwise(_definition(owner).body):
        match before, after:
            case (
                ast.AnnAssign(target=ast.Name(name)) | ast.Assign(targets=[ast.Name(name)]),
                ast.Expr(ast.Constant(str(text))),
            ):
                texts[name] = _first_paragraph(text)
    return texts


def _first_paragraph(text: str) -> str:
    return " ".join(text.partition("\n\n")[0].split())


def _definition(owner: type) -> ast.ClassDef:
    return _classes(inspect.getfile(owner))[owner.__name__]


@cache
def _classes(file: str) -> dict[str, ast.ClassDef]:
    module = ast.parse(Path(file).read_bytes())
    return {node.name: node for node in module.body if isinstance(node, ast.ClassDef)}
