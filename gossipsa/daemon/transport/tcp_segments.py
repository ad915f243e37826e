"""Avoids and detects path MTU black holes on the mesh's TCP connections.

Behind a tunnel with ICMP filtered, path MTU discovery fails. Small packets pass, but a connection that sends
full-size segments stalls forever.
"""

import socket
import struct
from typing import Protocol

SEGMENT_BYTES = 1_200
"""The MSS. With headers it stays below 1,280 bytes, the minimum MTU of IPv6."""

_TCP_INFO = struct.Struct("=8B24I")
"""The beginning of `struct tcp_info` of linux/tcp.h."""
_RETRANSMITS, _SEND_MSS, _UNACKNOWLEDGED = 2, 8 + 2, 8 + 4
_STUCK_RETRANSMITS = 2
"""This many consecutive retransmissions are no longer attributed to random loss."""


class TcpSocket(Protocol):
    """A socket of the standard library or of trio."""

    def setsockopt(self, level: int, option: int, value: int, /) -> None: ...

    def getsockopt(self, level: int, option: int, size: int, /) -> bytes: ...


def keep_small(plain: TcpSocket) -> None:
    """Clamp the MSS in both directions. Call this before connecting or listening."""
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, SEGMENT_BYTES)


def stuck_segment_bytes(plain: TcpSocket) -> int:
    """The connection's MSS if segments are being retransmitted repeatedly, or else 0."""
    try:
        info = _TCP_INFO.unpack(plain.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size))
    except OSError:
        return 0
    is_stuck = info[_UNACKNOWLEDGED] and info[_RETRANSMITS] >= _STUCK_RETRANSMITS
    return int(info[_SEND_MSS]) if is_stuck else 0
