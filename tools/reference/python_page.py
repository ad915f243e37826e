"""docs/reference/python.md: the public Python API."""

import ast
import importlib
import inspect
from collections.abc import Iterator
from typing import Any

from tools.reference.docstrings import UndocumentedError
from tools.reference.markdown import prose, table

_INTRODUCTION = """
This page lists the Python names that are meant for other programs. Their docstrings and type annotations have
the details: for example, run `python -m pydoc gossipsa.api`.

- Later versions may add names, fields and optional parameters.
- All other names are internal, and may change in any version.
"""
_EVERYTHING: tuple[str, ...] = ()
_SECTIONS = {
    "Applications": (
        "For programs that [follow clients and attach data to them](applications.md).",
        {"api": _EVERYTHING},
    ),
    "Embedding the core": (
        "For programs that [drive the core](../internals/embedding.md) themselves.",
        {
            "core.gateway": ("Gateway",),
            "core.model.inputs": _EVERYTHING,
            "core.model.effects": _EVERYTHING,
            "core.model.settings": ("GatewaySettings", "ReplicationSettings", "TakeoverSettings"),
            "core.swim.settings": ("SwimSettings", "LAN", "WAN"),
            "identifiers": ("BootId", "ClientId", "GatewayName", "GatewayInstance", "Endpoint", "Epoch"),
            "ipsec.security_association": ("ClientState", "IkeSa", "ChildSa", "SaCounters"),
            "key_files": ("read_gateway_keys", "read_identity", "read_trust_list"),
            "wire.keyring": ("Keyring",),
            "status": ("GatewayStatus", "MemberStatus", "ClientStatus"),
            "errors": _EVERYTHING,
        },
    ),
    "Kernel access and the command line": (
        "For drivers that use Linux's XFRM, and for programs that run a command in their own process.",
        {
            "backends.kernel.xfrm.kernel": ("open_xfrm_kernel", "XfrmKernel", "XfrmSettings"),
            "backends.kernel.xfrm.preload": ("preload_ciphers", "COMMON_CIPHERS"),
            "cli": _EVERYTHING,
        },
    ),
}
_WITH_METHODS = ("AdminClient", "Gateway")


def python_page() -> Iterator[str]:
    """The blocks of the page."""
    yield "# Python API"
    yield _INTRODUCTION
    for title, (text, modules) in _SECTIONS.items():
        yield f"## {title}"
        yield text
        for path, names in modules.items():
            yield f"### `gossipsa.{path}`"
            yield table(("Name", "Description"), _rows(f"gossipsa.{path}", names))


def _rows(path: str, names: tuple[str, ...]) -> Iterator[tuple[str, str]]:
    module = importlib.import_module(path)
    texts = _texts(path)
    for name in names or getattr(module, "__all__", [each for each in texts if not each.startswith("_")]):
        value = getattr(module, name)
        yield _row(name, value, texts.get(name))
        for member, method in vars(value).items() if name in _WITH_METHODS else ():
            if not member.startswith("_"):
                yield _row(f"{name}.{member}", method, method.__doc__)


def _texts(path: str) -> dict[str, str | None]:
    """The docstring of each name that a module defines or exports, including constants."""
    module = importlib.import_module(path)
    body = ast.parse(inspect.getsource(module)).body
    texts: dict[str, str | None] = {}
    for node, following in zip(body, [*body[1:], None], strict=True):
        match node, following:
            case ast.ClassDef(name) | ast.FunctionDef(name) | ast.AsyncFunctionDef(name), _:
                texts[name] = getattr(module, name).__doc__
            case (
                ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)),
                ast.Expr(ast.Constant(str(text))),
            ):
                texts[name] = text
            case ast.ImportFrom(str(source), aliases), _:
                exported = (each.name for each in aliases if each.name in getattr(module, "__all__", ()))
                texts |= {name: _texts(source).get(name) for name in exported}
    return texts


def _row(name: str, value: Any, text: str | None) -> tuple[str, str]:
    if not text:
        raise UndocumentedError(f"{name} is in the reference, so it needs a docstring")
    return f"`{name}{_parameters(value)}`", prose(text.partition("\n\n")[0])


def _parameters(value: Any) -> str:
    """The parameter list of a function, without annotations; empty for anything else."""
    if not inspect.isfunction(value):
        return ""
    parameters = (each for each in inspect.signature(value).parameters.values() if each.name != "self")
    shown = [
        each.replace(annotation=each.empty, default=... if isinstance(each.default, tuple) else each.default)
        for each in parameters
    ]
    return str(inspect.Signature(shown)).replace("Ellipsis", "...")
