"""Generates docs/internals/protocol-messages.md from the structs: `python -m tests.protocol_tables`."""

import ast
import inspect as source
import textwrap
from collections.abc import Iterator
from enum import Enum
from functools import cache
from pathlib import Path
from typing import Any, get_args

import msgspec
from msgspec import inspect

from gossipsa.core.mesh.mesh_message import GatewayMetadata, MeshMessage
from gossipsa.core.swim.messages import Message
from gossipsa.identifiers import IpAddress, Secret
from gossipsa.wire.handshake import Greeting
from gossipsa.wire.identity import IdentityRequest, MeshIdentity
from gossipsa.wire.introduction import Introduction
from gossipsa.wire.trust import TrustList

PAGE = Path(__file__).parents[1] / "docs" / "internals" / "protocol-messages.md"
_ADDRESS: Any = IpAddress
_IN_THE_CLEAR = (Introduction, MeshIdentity, IdentityRequest, TrustList, Greeting)
_HEAD = """# Messages between gateways

This page lists every message of the [mesh protocol](protocol.md) with its number and fields. It is generated
from the message structs by `python -m tests.protocol_tables`; edit their docstrings, not this page.

- Every structure is a MessagePack array of its fields, in the order shown. A message has its number as an
  additional first element.
- A value after `=` is the default, which applies if the array ends before that field.
- Messages with a number of 80 or more are [optional](protocol.md#18-optional-messages): a receiver may ignore
  them. The specification says when to send and how to handle all others.
- A field named `boot` is an instance ID. The [page of terms](terms.md) explains the other terms.
- `MeshIdentity` is the mesh identity of a gateway, and `Identity` an IKE identity.
"""


def page() -> str:
    """The whole text."""
    messages = sorted(get_args(MeshMessage), key=_number)
    parts = sorted(get_args(Message), key=_number)
    named = {*messages, *parts}
    # Types that occur only inside other types.
    values = set().union(*(kinds_in(kind) for kind in (*messages, GatewayMetadata, *_IN_THE_CLEAR))) - named
    structs = {kind for kind in values if issubclass(kind, msgspec.Struct)} - set(_IN_THE_CLEAR)
    enums = {kind for kind in values if issubclass(kind, Enum)}
    sections = (
        ("Messages", messages),
        ("Membership messages (elements of `SwimPacket.messages`)", parts),
        ("Handshakes, introductions and files", _IN_THE_CLEAR),
        ("Structures", sorted(structs, key=lambda kind: kind.__name__)),
    )
    lines = [_HEAD]
    for title, kinds in sections:
        lines.append(f"## {title}\n")
        for kind in kinds:
            lines += _describe(kind)
    lines.append("## Enumerations\n")
    for enum in sorted(enums, key=lambda kind: kind.__name__):
        members = ", ".join(f"{member.value} {member.name}" for member in enum)
        lines.append(f"- {enum.__name__}: {members}")
    return "\n".join(lines) + "\n"


def _number(kind: Any) -> int:
    return int(kind.__struct_config__.tag)


def kinds_in(wanted: Any) -> frozenset[type[msgspec.Struct] | type[Enum]]:
    """Return all struct and enum types that a value of this type can contain, including the type itself."""
    found: set[type[msgspec.Struct] | type[Enum]] = set()
    waiting: list[Any] = [inspect.type_info(wanted)]
    while waiting:
        info = waiting.pop()
        if isinstance(info, tuple):
            waiting += info
        elif isinstance(info, (inspect.StructType, inspect.EnumType)):
            if info.cls in found:
                continue
            found.add(info.cls)
            if isinstance(info, inspect.StructType):
                waiting += [field.type for field in info.fields]
        elif isinstance(info, inspect.Type):
            waiting += [getattr(info, name) for name in info.__struct_fields__]
    return frozenset(found)


def _describe(kind: type[msgspec.Struct]) -> Iterator[str]:
    tag = kind.__struct_config__.tag
    number = "" if tag is None else f"{tag} "
    yield f"### {number}{kind.__name__}\n"
    summary = (source.getdoc(kind) or "").partition("\n\n")[0].replace("\n", " ")
    yield summary + "\n"
    fields = inspect.type_info(kind).fields
    if not fields:
        yield "No fields.\n"
        return
    remarks = _remarks(kind)
    yield "| Field | Type | Description |"
    yield "|---|---|---|"
    for field in fields:
        form = _form(field.type) + ("" if field.required else f" = {_written(field.default)}")
        yield f"| `{field.name}` | {form} | {remarks.get(field.name, '')} |"
    yield ""


@cache
def _remarks(kind: type) -> dict[str, str]:
    """The docstrings of a class's fields."""
    try:
        (body,) = ast.parse(textwrap.dedent(source.getsource(kind))).body
    except OSError, TypeError:
        return {}
    assert isinstance(body, ast.ClassDef)
    found = {}
    for field, text in zip(body.body, body.body[1:], strict=False):
        if isinstance(field, ast.AnnAssign) and isinstance(text, ast.Expr):
            found[ast.unparse(field.target)] = " ".join(ast.literal_eval(text.value).split())
    return {name: text.replace("|", "\\|") for name, text in found.items()}


def _form(info: Any) -> str:
    match info:
        case inspect.UnionType(types=types):
            forms = [_form(each) for each in types if not isinstance(each, inspect.NoneType)]
            return " or ".join(forms) + (" or nil" if len(forms) < len(types) else "")
        case inspect.StructType(cls=cls) | inspect.EnumType(cls=cls):
            return str(cls.__name__)
        case (
            inspect.VarTupleType(item_type=item, max_length=most)
            | inspect.ListType(item_type=item, max_length=most)
        ):
            return f"array of {_form(item)}" + (f", at most {most} elements" if most is not None else "")
        case inspect.TupleType(item_types=items):
            return f"array ({', '.join(map(_form, items))})"
        case inspect.BytesType(min_length=least, max_length=most):
            return _sized("bytes", least, most)
        case inspect.StrType(min_length=least, max_length=most):
            return _sized("text", least, most)
        case inspect.IntType():
            most = info.le if info.le is not None else None if info.lt is None else info.lt - 1
            return "integer" if most is None else f"integer up to {most:,}"
        case inspect.CustomType(cls=cls) if cls is _ADDRESS:
            return "4 or 16 bytes"
        case inspect.CustomType(cls=cls) if cls is Secret:
            return "bytes, secret"
        case inspect.BoolType():
            return "boolean"
        case inspect.FloatType():
            return "float"
        case _:
            raise NotImplementedError(info)


def _written(default: object) -> str:
    """A default as a reader of MessagePack sees it."""
    if default is None:
        return "nil"
    if isinstance(default, bool):
        return str(default).lower()
    return str(int(default)) if isinstance(default, int) else "empty"


def _sized(what: str, least: int | None, most: int | None) -> str:
    if most is None:
        return what
    return f"{most} {what}" if least == most else f"{what} (at most {most})"


if __name__ == "__main__":
    PAGE.write_text(page())
