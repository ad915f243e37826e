"""MessagePack encoding of all values that gateways exchange.

Values are msgspec structs, encoded as arrays. Decoding rejects wrong types and lengths, and skips trailing
fields that a later version has added (see `capabilities`).
"""

from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address
from typing import Any

import msgspec

from gossipsa.errors import PeerError
from gossipsa.identifiers import IpAddress, Secret

_ADDRESSES_MAX = 1_024

SECRET_BYTES_MAX = 2_048
"""Twice the size of the longest shared secret, that of the 8192-bit MODP group."""


class Value(msgspec.Struct, frozen=True, array_like=True, kw_only=True, gc=False):
    """Base class of the values that gateways exchange: immutable, and encoded as an array.

    Garbage collector tracking is off, because values cannot form cycles and there can be millions.
    """


class MessageDecodeError(PeerError):
    """The bytes are not a valid message for this version of gossipsa."""


def _encode_extension(value: object) -> object:
    # Fast path for the most frequent type, which also avoids the overhead of `packed`.
    if type(value) is IPv4Address:
        return int(value).to_bytes(4, "big")
    if isinstance(value, Secret):
        return bytes(value)
    if isinstance(value, IPv6Address):
        return value.packed
    raise NotImplementedError(type(value))


def _decode_extension(wanted: Any, value: Any) -> object:
    if wanted is IpAddress:
        if not isinstance(value, bytes):
            raise ValueError("an address must have 4 or 16 bytes")
        return _address(value)
    if wanted is Secret:
        if not isinstance(value, bytes) or len(value) > SECRET_BYTES_MAX:
            raise ValueError(f"key material must have at most {SECRET_BYTES_MAX} bytes")
        return Secret(value)
    raise NotImplementedError(wanted)


@lru_cache(maxsize=_ADDRESSES_MAX)
def _address(packed: bytes) -> IPv4Address | IPv6Address:
    """Decode an address. Cached, because selector bounds and gateway addresses recur constantly."""
    if len(packed) == 4:
        return IPv4Address(packed)
    if len(packed) == 16:
        return IPv6Address(packed)
    raise ValueError("an address must have 4 or 16 bytes")


_ENCODER = msgspec.msgpack.Encoder(enc_hook=_encode_extension)


def encode(value: object) -> bytes:
    """Encodes a struct, or a list of structs."""
    return _ENCODER.encode(value)


class Decoder[T]:
    """Decodes one type of value. Raises only MessageDecodeError."""

    def __init__(self, wanted: Any) -> None:
        self._decoder: msgspec.msgpack.Decoder[T] = msgspec.msgpack.Decoder(
            wanted, dec_hook=_decode_extension
        )

    def decode(self, data: bytes) -> T:
        try:
            return self._decoder.decode(data)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError, ValueError) as error:
            # Safe to pass on: a validation error names fields and types, never values.
            raise MessageDecodeError(str(error)) from None
