"""The guard's two BPF programs, assembled here so that no compiler is needed.

The packet filter keeps keys secret. It checks the owner of the socket for each datagram, so it also covers
sockets that were bound before it was attached, ports that the kernel assigned, and the moment between
charon's bind(2) and connect(2). The bind filter keeps the port available for charon and gossipsa.

Instruction encoding: RFC 9669. Contexts and helper functions: include/uapi/linux/bpf.h.
"""

import socket
import struct
from collections.abc import Iterable
from typing import NamedTuple

_R0, _R1, _R2, _R3, _R4, _R6, _FRAME = 0, 1, 2, 3, 4, 6, 10
_LOAD_8, _LOAD_16, _LOAD_32, _LOAD_CONSTANT_64 = 0x71, 0x69, 0x61, 0x18
_SET, _COPY, _ADD, _AND, _SHIFT_LEFT = 0xB7, 0xBF, 0x07, 0x57, 0x67
_IF_EQUAL_32, _IF_UNEQUAL_32, _IF_REGISTERS_UNEQUAL = 0x16, 0x56, 0x5D
_CALL, _EXIT = 0x85, 0x95
_JUMPS = (_IF_EQUAL_32, _IF_UNEQUAL_32, _IF_REGISTERS_UNEQUAL)

_GET_CURRENT_UID_GID, _SKB_LOAD_BYTES, _GET_SOCKET_UID, _GET_NETNS_COOKIE = 15, 26, 47, 122
_SKB_PROTOCOL = 16
_SOCK_ADDR_PORT, _SOCK_ADDR_PROTOCOL = 24, 36
_ETHERTYPE_IPV4 = 0x0800
_IPV4_HEADER_BYTES, _IPV4_PROTOCOL, _IPV4_DESTINATION = 20, 9, 16
_UDP_DESTINATION = 2
_LOOPBACK_NETWORK = 127
_BUFFER = -24
"""Where packet bytes are copied to, relative to the frame pointer."""


class _Instruction(NamedTuple):
    """One instruction. Every jump leads to the exit that allows the operation."""

    code: int
    target: int = 0
    source: int = 0
    offset: int = 0
    value: int = 0


def packet_filter(port: int, uids: Iterable[int]) -> bytes:
    """Drop UDP datagrams for `port` in 127.0.0.0/8 unless one of `uids` owns the socket.

    On egress that is the sending socket, and on ingress the receiving one.
    """
    return _assemble(
        _Instruction(_COPY, _R6, _R1),
        _Instruction(_LOAD_32, _R0, _R6, _SKB_PROTOCOL),
        _allow_unless(socket.htons(_ETHERTYPE_IPV4)),
        _Instruction(_SET, _R2, value=0),
        *_copy_from_packet(_IPV4_HEADER_BYTES),
        _Instruction(_LOAD_8, _R0, _FRAME, _BUFFER + _IPV4_PROTOCOL),
        _allow_unless(socket.IPPROTO_UDP),
        _Instruction(_LOAD_8, _R0, _FRAME, _BUFFER + _IPV4_DESTINATION),
        _allow_unless(_LOOPBACK_NETWORK),
        # The UDP header follows the IP options, which any user can set.
        _Instruction(_LOAD_8, _R2, _FRAME, _BUFFER),
        _Instruction(_AND, _R2, value=0x0F),
        _Instruction(_SHIFT_LEFT, _R2, value=2),
        _Instruction(_ADD, _R2, value=_UDP_DESTINATION),
        *_copy_from_packet(2),
        _Instruction(_LOAD_16, _R0, _FRAME, _BUFFER),
        _allow_unless(socket.htons(port)),
        *_call(_GET_SOCKET_UID),
        *map(_allow_if, uids),
    )


def bind_filter(port: int, uids: Iterable[int], *, network_cookie: int | None) -> bytes:
    """Refuse to bind UDP `port` unless the caller is one of `uids`.

    Args:
        network_cookie: the only network namespace in which the filter applies; None for all.
    """
    in_our_network: tuple[_Instruction, ...] = ()
    if network_cookie is not None:
        in_our_network = (
            *_call(_GET_NETNS_COOKIE),
            _Instruction(_LOAD_CONSTANT_64, _R1, value=network_cookie & 0xFFFFFFFF),
            _Instruction(0, value=network_cookie >> 32),
            _Instruction(_IF_REGISTERS_UNEQUAL, _R0, _R1),
        )
    return _assemble(
        _Instruction(_COPY, _R6, _R1),
        _Instruction(_LOAD_32, _R0, _R6, _SOCK_ADDR_PROTOCOL),
        _allow_unless(socket.IPPROTO_UDP),
        _Instruction(_LOAD_32, _R0, _R6, _SOCK_ADDR_PORT),
        _allow_unless(socket.htons(port)),
        *in_our_network,
        # The lower half of the result is the uid.
        *_call(_GET_CURRENT_UID_GID),
        *map(_allow_if, uids),
    )


def _allow_if(value: int) -> _Instruction:
    return _Instruction(_IF_EQUAL_32, _R0, value=value)


def _allow_unless(value: int) -> _Instruction:
    return _Instruction(_IF_UNEQUAL_32, _R0, value=value)


def _call(helper: int) -> tuple[_Instruction, ...]:
    """Call a helper function with the context as its first argument."""
    return _Instruction(_COPY, _R1, _R6), _Instruction(_CALL, value=helper)


def _copy_from_packet(count: int) -> tuple[_Instruction, ...]:
    """Copy bytes from the offset in R2 to the buffer. A packet that is too short yields zeros."""
    return (
        _Instruction(_COPY, _R3, _FRAME),
        _Instruction(_ADD, _R3, value=_BUFFER),
        _Instruction(_SET, _R4, value=count),
        *_call(_SKB_LOAD_BYTES),
    )


def _assemble(*checks: _Instruction) -> bytes:
    """Encode checks, followed by the exit that denies and the exit that allows."""
    deny, allow = ((_Instruction(_SET, _R0, value=verdict), _Instruction(_EXIT)) for verdict in (0, 1))
    allow_at = len(checks) + len(deny)
    code = b""
    for at, each in enumerate((*checks, *deny, *allow)):
        offset = allow_at - at - 1 if each.code in _JUMPS else each.offset
        code += struct.pack(
            "<BBhI", each.code, each.source << 4 | each.target, offset, each.value & 0xFFFFFFFF
        )
    return code
