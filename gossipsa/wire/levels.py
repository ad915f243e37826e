"""Protocol levels: encoding messages so that a gateway of an older release can read them.

Each pair of gateways agrees on a level in its handshake (`Sessions.level`). A gateway at level 1 rejects a
whole packet that has an unknown field or message. From level 2 on, both are skipped. Nothing newer than a
peer's level is therefore sent to it. Types declare what is new:

    class Foo(Value, frozen=True, tag=50):
        NEW_AT: ClassVar[int] = 2                    this message does not exist below level 2

    class Bar(Value, frozen=True):
        FIELDS_AT: ClassVar[dict[int, int]] = {1: 3}     only the first three fields exist at level 1
        HINTS: ClassVar[tuple[str, ...]] = ("baz",)      this newer field is omitted there, even if set

    class Baz(IntEnum):
        @property
        def new_at(self) -> int: ...                 the level that introduced this enum member

Add new fields at the end, with defaults that mean the behaviour from before the field existed.
"""

from __future__ import annotations

from enum import Enum
from functools import cache
from typing import Any

import msgspec
from msgspec import inspect

from gossipsa.errors import CallerError
from gossipsa.wire.codec import encode

LEVEL = 2
"""The protocol level of this release."""
OLDEST_LEVEL = 1
"""The protocol level of the oldest release that can join the mesh."""


class NotAtLevelError(CallerError):
    """A value cannot be represented at the peer's protocol level."""


def encode_at(value: object, level: int) -> bytes:
    """Encode a struct for a gateway of this level, byte for byte as a release of that level does.

    Raises:
        NotAtLevelError: it contains a newer message or enum member, or a newer field that is set.
    """
    return encode(value if level >= LEVEL else _reduced(value, level))


def fits(value: object, level: int) -> bool:
    """Return True if `encode_at` can encode this value for this level."""
    if level >= LEVEL:
        return True
    try:
        _reduced(value, level)
    except NotAtLevelError:
        return False
    return True


def exists_at(kind: type, level: int) -> bool:
    """True if messages of this kind are known at this level."""
    return int(kind.__dict__.get("NEW_AT", OLDEST_LEVEL)) <= level


def _reduced(value: Any, level: int) -> Any:
    """Return the value without the fields that are newer than `level`. Raises NotAtLevelError."""
    if isinstance(value, msgspec.Struct):
        kind = type(value)
        return _reduced_struct(value, level) if _has_news(kind, level) else value
    if isinstance(value, (tuple, list)):
        return [_reduced(item, level) for item in value]
    if isinstance(value, Enum) and getattr(value, "new_at", OLDEST_LEVEL) > level:
        raise NotAtLevelError(f"{type(value).__name__}.{value.name} does not exist at protocol level {level}")
    return value


def _reduced_struct(value: msgspec.Struct, level: int) -> list[Any]:
    kind = type(value)
    if not exists_at(kind, level):
        raise NotAtLevelError(f"{kind.__name__} does not exist at protocol level {level}")
    fields = msgspec.structs.fields(kind)
    count = _fields_at(kind, level)
    for field in fields[count:]:
        if getattr(value, field.name) != field.default and field.name not in kind.__dict__.get("HINTS", ()):
            raise NotAtLevelError(f"{kind.__name__}.{field.name} does not exist at protocol level {level}")
    tag = kind.__struct_config__.tag
    reduced = [_reduced(getattr(value, field.name), level) for field in fields[:count]]
    return reduced if tag is None else [tag, *reduced]


def _fields_at(kind: type[msgspec.Struct], level: int) -> int:
    """Return how many of a struct's fields exist at this level."""
    counts: dict[int, int] = kind.__dict__.get("FIELDS_AT", {})
    return min((count for at, count in counts.items() if at >= level), default=len(kind.__struct_fields__))


@cache
def _has_news(kind: type[msgspec.Struct], level: int) -> bool:
    """True if a value of this kind may hold something that is newer than this level."""
    return any(_is_news(mentioned, level) for mentioned in kinds_in(kind))


def _is_news(kind: type[msgspec.Struct] | type[Enum], level: int) -> bool:
    if issubclass(kind, Enum):
        return any(getattr(member, "new_at", OLDEST_LEVEL) > level for member in kind)
    return not exists_at(kind, level) or _fields_at(kind, level) < len(kind.__struct_fields__)


@cache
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
