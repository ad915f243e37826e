"""MessagePack encoding and validators. Invalid input raises Garbage, and no other exception."""

from collections.abc import Callable
from typing import Any

import msgpack


class Garbage(ValueError):  # noqa: N818
    """Input that violates the protocol."""


type Form = Callable[[Any], Any]
"""A validator: returns a valid value, and raises Garbage for any other."""


def pack(value: object) -> bytes:
    """Encode a value in its shortest form, which is the form that signatures cover."""
    packed: bytes = msgpack.packb(value, use_bin_type=True)
    return packed


def unpack(data: bytes) -> Any:
    try:
        return msgpack.unpackb(data, raw=False)
    except (ValueError, TypeError, OverflowError, msgpack.UnpackException) as error:
        raise Garbage(f"no MessagePack: {type(error).__name__}") from None


def blob(least: int, most: int | None = None) -> Form:
    """A validator for `least` to `most` bytes, or exactly `least` if `most` is not given."""
    return _form(lambda value: type(value) is bytes and least <= len(value) <= (most or least), "bytes")


def number(most: int = (1 << 64) - 1, *, least: int = 0) -> Form:
    return _form(lambda value: type(value) is int and least <= value <= most, "a number")


def text(most: int = 64) -> Form:
    """A validator for a name or label. Control characters are rejected."""
    return _form(lambda value: type(value) is str and len(value) <= most and value.isprintable(), "a text")


def flag(value: Any) -> bool:
    if type(value) is not bool:
        raise Garbage("a boolean is expected")
    return value


def address(value: Any) -> bytes:
    """Validate a packed IPv4 or IPv6 address."""
    if type(value) is not bytes or len(value) not in (4, 16):
        raise Garbage("an address is expected")
    return value


def array(form: Form, most: int) -> Form:
    """A validator for an array of at most `most` values of one form."""

    def read(value: Any) -> list[Any]:
        if type(value) is not list or len(value) > most:
            raise Garbage(f"an array of at most {most} is expected")
        return [form(each) for each in value]

    return read


def fields(*forms: Form, defaults: tuple[Any, ...] = ()) -> Form:
    """A validator for a struct. Missing trailing fields get `defaults`; extra fields are ignored."""

    def read(value: Any) -> list[Any]:
        if type(value) is not list or len(value) < len(forms) - len(defaults):
            raise Garbage(f"an array of {len(forms)} fields is expected")
        known = [form(each) for form, each in zip(forms, value, strict=False)]
        return [*known, *defaults[len(defaults) - len(forms) + len(known) :]]

    return read


def _form(holds: Callable[[Any], bool], what: str) -> Form:
    def read(value: Any) -> Any:
        if not holds(value):
            raise Garbage(f"{what} of another size, or of another type, is expected")
        return value

    return read
