"""MessagePack encoding, and validation by type annotations (section 2)."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import Annotated, Any, TypeVar, get_args, get_origin, get_type_hints

import msgpack

T = TypeVar("T")

# An annotation lists the valid values of an integer, or the valid lengths of anything else.
Bytes8 = Annotated[bytes, (8,)]
Bytes16 = Annotated[bytes, (16,)]
PublicKey = Annotated[bytes, (32,)]
Signature = Annotated[bytes, (64,)]
Address = Annotated[bytes, (4, 16)]
Name = Annotated[str, range(65)]
Port = Annotated[int, range(1 << 16)]
U32 = Annotated[int, range(1 << 32)]
U64 = Annotated[int, range(1 << 64)]
Count = Annotated[int, range((1 << 62) + 1)]

_DEPTH_MAX = 12


class Garbage(ValueError):  # noqa: N818
    """Input that violates the protocol. No other exception is raised for input."""


def pack(value: object) -> bytes:
    """Encode a value in its shortest form, which is the form that signatures cover."""
    packed: bytes = msgpack.packb(value, use_bin_type=True)
    return packed


def unpack(data: bytes) -> Any:
    try:
        return msgpack.unpackb(data, raw=False)
    except (ValueError, TypeError, OverflowError, msgpack.UnpackException):
        raise Garbage("invalid MessagePack") from None


def read(kind: type[T], value: object) -> T:
    """Validate a decoded value, and convert it to `kind`. A NamedTuple stands for a structure."""
    converted: T = _read(kind, value, 0)
    return converted


def _read(kind: Any, value: Any, depth: int) -> Any:
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Annotated:
        value = _read(arguments[0], value, depth)
        if (value if type(value) is int else len(value)) not in arguments[1]:
            raise Garbage("a value or length is out of range")
        return value
    if type(None) in arguments:
        return None if value is None else _read(arguments[0], value, depth)
    if type(value) in (type(None), bool, int, str, bytes) and kind in (type(value), Any):
        if kind is str and not value.isprintable():
            raise Garbage("a name has control characters")
        return value
    if type(value) is not list or kind in (bool, int, str, bytes) or depth > _DEPTH_MAX:
        raise Garbage("a value has the wrong type")
    if origin in (list, Sequence) or kind is Any:
        return [_read(arguments[0] if arguments else Any, each, depth + 1) for each in value]
    kinds, required = (arguments, len(arguments)) if origin is tuple else _fields(kind)
    if len(value) < required:
        raise Garbage("a field is missing")
    # Unknown trailing fields are ignored.
    values = [_read(field, each, depth + 1) for field, each in zip(kinds, value, strict=False)]
    return tuple(values) if origin is tuple else kind(*values)


@cache
def _fields(struct: Any) -> tuple[tuple[Any, ...], int]:
    """Return the types of a structure's fields, and how many of them have no default."""
    kinds = tuple(get_type_hints(struct, include_extras=True).values())
    return kinds, len(kinds) - len(struct._field_defaults)
