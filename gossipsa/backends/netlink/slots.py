"""Receives many short netlink datagrams with one system call. Python's `socket` lacks recvmmsg(2)."""

import ctypes
import errno
import os
import socket
import struct
from collections.abc import Iterator

from gossipsa.backends.netlink.framing import NetlinkFormatError

_SLOTS, _SLOT_BYTES = 128, 2_048
"""An SA with the largest replay window needs about 1,300 bytes."""
_VECTOR, _HEADER, _SENDER = struct.Struct("PN"), struct.Struct("PIPNPNi0PI0P"), struct.Struct("=4xI4x")
"""iovec, mmsghdr and sockaddr_nl."""
_TRUNCATED = int(socket.MSG_TRUNC)
_recvmmsg = ctypes.CDLL(None, use_errno=True).recvmmsg
_recvmmsg.argtypes = (ctypes.c_int, ctypes.c_void_p, ctypes.c_uint, ctypes.c_int, ctypes.c_void_p)


class Slots:
    """The memory for one call."""

    def __init__(self) -> None:
        sizes = (_SLOT_BYTES, _SENDER.size, _VECTOR.size, _HEADER.size)
        parts = [ctypes.create_string_buffer(_SLOTS * size) for size in sizes]
        self._data, self._senders, self._vectors, self._headers = parts
        data, senders, vectors, _ = map(ctypes.addressof, parts)
        for at in range(_SLOTS):
            _VECTOR.pack_into(self._vectors, at * _VECTOR.size, data + at * _SLOT_BYTES, _SLOT_BYTES)
            sender, vector = senders + at * _SENDER.size, vectors + at * _VECTOR.size
            _HEADER.pack_into(self._headers, at * _HEADER.size, sender, _SENDER.size, vector, 1, 0, 0, 0, 0)
        self._used = 0

    def receive(self, descriptor: int) -> Iterator[memoryview]:
        """Yield the kernel's waiting datagrams. Each is valid until the next.

        Raises:
            OSError: ENOBUFS if datagrams were lost.
            NetlinkFormatError: a datagram is larger than a slot.
        """
        data = memoryview(self._data).cast("B")
        while (count := _recvmmsg(descriptor, self._headers, _SLOTS, socket.MSG_DONTWAIT, None)) > 0:
            self._used = max(self._used, count)
            senders, headers = _SENDER.iter_unpack(self._senders), _HEADER.iter_unpack(self._headers)
            for at, (port,), header in zip(range(count), senders, headers, strict=False):
                if header[6] & _TRUNCATED:
                    raise NetlinkFormatError("netlink datagram is larger than the receive buffer")
                if not port:
                    yield data[at * _SLOT_BYTES : at * _SLOT_BYTES + header[7]]
        if (code := ctypes.get_errno()) != errno.EAGAIN:
            raise OSError(code, os.strerror(code))

    def wipe(self) -> None:
        ctypes.memset(self._data, 0, self._used * _SLOT_BYTES)
        self._used = 0
