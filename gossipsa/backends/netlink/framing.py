"""Netlink framing: messages, attributes and error responses (include/uapi/linux/netlink.h)."""

import errno
import os
import struct
import sys
from collections.abc import Iterable, Iterator
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from socket import AF_INET
from typing import NamedTuple

from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress, IpNetwork

NETLINK_ROUTE = 0
NETLINK_XFRM = 6
NETLINK_NETFILTER = 12

NLM_F_REQUEST = 0x1
NLM_F_ACK = 0x4
NLM_F_REPLACE = 0x100
NLM_F_EXCL = 0x200
NLM_F_DUMP = 0x300
NLM_F_CREATE = 0x400
NLA_F_NESTED = 0x8000

NLMSG_ERROR = 2
NLMSG_DONE = 3
_NLM_F_CAPPED = 0x100
_NLM_F_ACK_TLVS = 0x200
_NLMSGERR_ATTR_MSG = 1


HEADER = struct.Struct("=IHHII")
"""nlmsghdr: length, type, flags, sequence number, port."""
ATTRIBUTE = struct.Struct("=HH")
"""nlattr: length, type."""
_ERRNO = struct.Struct("=i")

Buffer = bytes | bytearray | memoryview


class NetlinkFormatError(KernelError):
    """The kernel sent a malformed or unexpected netlink message."""

    def __init__(self, message: str) -> None:
        super().__init__(message, errno=errno.EBADMSG)


class NetlinkMessage(NamedTuple):
    """A message's header fields and its position in a receive buffer."""

    type: int
    flags: int
    sequence: int
    start: int
    """Offset of its payload."""
    end: int
    """Offset just past its payload."""


def encode_request(
    message_type: int, header: bytes, attributes: Iterable[tuple[int, bytes]] = (), flags: int = 0
) -> bytearray:
    """Encode a request from its fixed structure and attributes. The socket fills in the sequence number."""
    body = header + pack_attributes(attributes)
    return bytearray(HEADER.pack(HEADER.size + len(body), message_type, flags | NLM_F_REQUEST, 0, 0) + body)


def pack_attributes(attributes: Iterable[tuple[int, bytes]]) -> bytes:
    """Encode attributes, each given by type and value."""
    parts: list[bytes] = []
    for kind, value in attributes:
        parts += ATTRIBUTE.pack(ATTRIBUTE.size + len(value), kind), value, b"\0" * (-len(value) % 4)
    return b"".join(parts)


def split_messages(buffer: Buffer) -> Iterator[NetlinkMessage]:
    """Find the messages in a datagram.

    Raises:
        NetlinkFormatError: a length field is invalid.
    """
    offset, size = 0, len(buffer)
    while offset < size:
        if size - offset < HEADER.size:
            raise NetlinkFormatError("netlink message is shorter than its header")
        length, kind, flags, sequence, _ = HEADER.unpack_from(buffer, offset)
        if not HEADER.size <= length <= size - offset:
            raise NetlinkFormatError("netlink message has a wrong length")
        yield NetlinkMessage(kind, flags, sequence, offset + HEADER.size, offset + length)
        offset += (length + 3) & ~3


def split_attributes(buffer: Buffer, start: int, end: int) -> Iterator[tuple[int, int, int]]:
    """Yield the type, value start and value end of each attribute between two offsets.

    Raises:
        NetlinkFormatError: a length field is invalid.
    """
    while start < end:
        if end - start < ATTRIBUTE.size:
            raise NetlinkFormatError("netlink attribute is shorter than its header")
        length, kind = ATTRIBUTE.unpack_from(buffer, start)
        if not ATTRIBUTE.size <= length <= end - start:
            raise NetlinkFormatError("netlink attribute has a wrong length")
        yield kind & 0x3FFF, start + ATTRIBUTE.size, start + length
        start += (length + 3) & ~3


class Attributes(dict[int, bytes]):
    """The values of attributes, by type. All methods raise NetlinkFormatError."""

    def __init__(self, packed: bytes) -> None:
        for kind, start, end in split_attributes(packed, 0, len(packed)):
            self[kind] = packed[start:end]

    def nested(self, kind: int) -> Attributes:
        return Attributes(self.get(kind, b""))

    def text(self, kind: int) -> str:
        return self.get(kind, b"").rstrip(b"\0").decode("utf-8", "replace")

    def number(self, kind: int, default: int = 0) -> int:
        """A 32-bit number in the host's byte order."""
        if (value := self.get(kind)) is None:
            return default
        if len(value) != 4:
            raise NetlinkFormatError("netlink attribute has a wrong length for a number")
        return int.from_bytes(value, sys.byteorder)

    def address(self, kind: int) -> IpAddress | None:
        if (value := self.get(kind)) is None:
            return None
        if len(value) not in (4, 16):
            raise NetlinkFormatError("netlink attribute has a wrong length for an address")
        return IPv4Address(value) if len(value) == 4 else IPv6Address(value)

    def network(self, kind: int, family: int, prefix_bits: int) -> IpNetwork:
        """The network at an address. The kernel omits the address if the prefix length is 0."""
        network = IPv4Network if family == AF_INET else IPv6Network
        try:
            return network((self.get(kind, 0), prefix_bits), strict=False)
        except ValueError as error:
            raise NetlinkFormatError("netlink message has an invalid network") from error


def split_payload(
    layout: struct.Struct, buffer: Buffer, start: int, end: int
) -> tuple[tuple[int, ...], Attributes]:
    """Return the fields of a message's fixed structure, and its attributes. Raises NetlinkFormatError."""
    if end - start < layout.size:
        raise NetlinkFormatError("netlink message is truncated")
    return layout.unpack_from(buffer, start), Attributes(bytes(buffer[start + layout.size : end]))


class NetlinkRefusal(NamedTuple):
    """An error response from the kernel."""

    errno: int
    text: str
    """The kernel's explanation (extended acknowledgement); empty if there is none."""

    def to_error(self, what: str) -> KernelError:
        """Convert to a KernelError whose message starts with `what`."""
        reason = os.strerror(self.errno)
        if self.text:
            reason += f" ({self.text})"
        if self.errno == errno.EPERM:
            reason += "; CAP_NET_ADMIN is needed in this network namespace"
        return KernelError(f"{what}: {reason}", errno=self.errno)


def read_answer(buffer: Buffer, message: NetlinkMessage) -> NetlinkRefusal | None:
    """Read an NLMSG_ERROR message. None if it is an acknowledgement.

    Raises:
        NetlinkFormatError: truncated.
    """
    if message.end - message.start < _ERRNO.size:
        raise NetlinkFormatError("netlink error message is truncated")
    (code,) = _ERRNO.unpack_from(buffer, message.start)
    if code == 0:
        return None
    text = ""
    attributes = message.start + _ERRNO.size + HEADER.size
    # With NETLINK_CAP_ACK, the response echoes only the header of the failed request.
    if message.flags & _NLM_F_ACK_TLVS and message.flags & _NLM_F_CAPPED:
        text = Attributes(bytes(buffer[attributes : message.end])).text(_NLMSGERR_ATTR_MSG)
    return NetlinkRefusal(abs(code), text)
