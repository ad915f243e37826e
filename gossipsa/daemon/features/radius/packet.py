"""Encodes, decodes and authenticates RADIUS packets (RFC 2865, RFC 2866). No IO."""

import hashlib
import hmac
import struct
from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple

from gossipsa.errors import PeerError

PACKET_BYTES_MAX = 4_096
VALUE_BYTES_MAX = 253
NO_AUTHENTICATOR = bytes(16)
"""Takes the place of the authenticator when an Accounting-Request is signed."""
_HEADER = struct.Struct("!BBH16s")

Attributes = tuple[tuple[int, bytes], ...]
"""Type and value, in the order of the packet."""


class RadiusFormatError(PeerError):
    """The bytes are not a RADIUS packet."""


class Code(IntEnum):
    ACCESS_REQUEST = 1
    ACCESS_ACCEPT = 2
    ACCOUNTING_REQUEST = 4
    ACCOUNTING_RESPONSE = 5


class Attribute(IntEnum):
    USER_NAME = 1
    NAS_PORT = 5
    SESSION_TIMEOUT = 27
    ACCT_STATUS_TYPE = 40
    ACCT_DELAY_TIME = 41
    ACCT_INPUT_OCTETS = 42
    ACCT_OUTPUT_OCTETS = 43
    ACCT_SESSION_ID = 44
    ACCT_SESSION_TIME = 46
    ACCT_INPUT_PACKETS = 47
    ACCT_OUTPUT_PACKETS = 48
    ACCT_TERMINATE_CAUSE = 49
    ACCT_INPUT_GIGAWORDS = 52
    ACCT_OUTPUT_GIGAWORDS = 53
    MESSAGE_AUTHENTICATOR = 80
    ACCT_INTERIM_INTERVAL = 85


class StatusType(IntEnum):
    START = 1
    STOP = 2
    INTERIM_UPDATE = 3


class TerminateCause(IntEnum):
    USER_REQUEST = 1
    LOST_SERVICE = 3
    SESSION_TIMEOUT = 5


class Packet(NamedTuple):
    code: int
    identifier: int
    authenticator: bytes
    attributes: Attributes

    def value(self, kind: Attribute) -> bytes:
        """The first value of an attribute; empty if the packet has none."""
        return value_in(self.attributes, kind)

    def integer(self, kind: Attribute) -> int:
        """The first value of a 32-bit attribute; 0 if it is missing or has another size."""
        value = self.value(kind)
        return int.from_bytes(value) if len(value) == 4 else 0

    def encode(self) -> bytes:
        body = encode_attributes(self.attributes)
        return _HEADER.pack(self.code, self.identifier, _HEADER.size + len(body), self.authenticator) + body

    def signed(self, secret: bytes, request_authenticator: bytes = NO_AUTHENTICATOR) -> Packet:
        """The packet with its authenticator: as an Accounting-Request, or as the response to a request."""
        data = self._replace(authenticator=request_authenticator).encode()
        # The protocol prescribes MD5. The flag keeps it available on hosts in FIPS mode.
        return self._replace(authenticator=hashlib.md5(data + secret, usedforsecurity=False).digest())

    def is_signed(self, secret: bytes, request_authenticator: bytes = NO_AUTHENTICATOR) -> bool:
        expected = self.signed(secret, request_authenticator).authenticator
        return hmac.compare_digest(self.authenticator, expected)


def decode_packet(data: bytes) -> Packet:
    """Decode a UDP payload. Bytes after the packet's length are padding. Raises RadiusFormatError."""
    if len(data) < _HEADER.size:
        raise RadiusFormatError("RADIUS packet is shorter than its header")
    code, identifier, length, authenticator = _HEADER.unpack_from(data)
    if not _HEADER.size <= length <= min(len(data), PACKET_BYTES_MAX):
        raise RadiusFormatError("RADIUS packet has a wrong length")
    return Packet(code, identifier, authenticator, decode_attributes(data[_HEADER.size : length]))


def decode_attributes(data: bytes) -> Attributes:
    """Raises RadiusFormatError."""
    attributes, at = [], 0
    while at < len(data):
        length = data[at + 1] if at + 1 < len(data) else 0
        if not 2 <= length <= len(data) - at:
            raise RadiusFormatError("RADIUS attribute has a wrong length")
        attributes.append((data[at], data[at + 2 : at + length]))
        at += length
    return tuple(attributes)


def encode_attributes(attributes: Iterable[tuple[int, bytes]]) -> bytes:
    return b"".join(bytes((kind, len(value) + 2)) + value for kind, value in attributes)


def value_in(attributes: Attributes, kind: Attribute) -> bytes:
    return next((value for each, value in attributes if each == kind), b"")


def integer_attribute(kind: Attribute, number: int) -> tuple[int, bytes]:
    """A 32-bit attribute. Larger numbers wrap, as RADIUS counters do."""
    return kind, (number % 2**32).to_bytes(4)
