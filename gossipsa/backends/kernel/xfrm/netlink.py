"""Netlink framing: messages, attributes and error responses (include/uapi/linux/netlink.h)."""

from __future__ import annotations

import errno
import os
import struct
from collections.abc import Iterator
from typing import NamedTuple

from gossipsa.errors import KernelError

NETLINK_ROUTE = 0
NETLINK_XFRM = 6

NLM_F_REQUEST = 0x1
NLM_F_ACK = 0x4
NLM_F_REPLACE = 0x100
NLM_F_DUMP = 0x300
NLM_F_CREATE = 0x400

NLMSG_ERROR = 2
NLMSG_DONE = 3
_NLM_F_CAPPED = 0x100
_NLM_F_ACK_TLVS = 0x200
_NLMSGERR_ATTR_MSG = 1


HEADER = struct.Struct("=IHHII")
"""nlmsghdr: length, type, flags, sequence number, port."""
_ATTRIBUTE = struct.Struct("=HH")
_ERRNO = struct.Struct("=i")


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


def split_messages(buffer: bytes | bytearray | memoryview) -> Iterator[NetlinkMessage]:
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


def split_attributes(
    buffer: bytes | bytearray | memoryview, start: int, end: int
) -> Iterator[tuple[int, int, int]]:
    """Yield the type, value start and value end of each attribute between two offsets.

    Raises:
        NetlinkFormatError: a length field is invalid.
    """
    while start < end:
        if end - start < _ATTRIBUTE.size:
            raise NetlinkFormatError("netlink attribute is shorter than its header")
        length, kind = _ATTRIBUTE.unpack_from(buffer, start)
        if not _ATTRIBUTE.size <= length <= end - start:
            raise NetlinkFormatError("netlink attribute has a wrong length")
        yield kind & 0x3FFF, start + _ATTRIBUTE.size, start + length
        start += (length + 3) & ~3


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


def read_answer(buffer: bytes | bytearray | memoryview, message: NetlinkMessage) -> NetlinkRefusal | None:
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
        for kind, start, end in split_attributes(buffer, attributes, message.end):
            if kind == _NLMSGERR_ATTR_MSG:
                text = bytes(buffer[start:end]).rstrip(b"\0").decode("utf-8", "replace")
    return NetlinkRefusal(abs(code), text)
