"""Classic BPF socket filters (include/uapi/linux/filter.h). They load in network byte order."""

import ctypes
import socket
import struct
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from gossipsa.identifiers import IpAddress

LOAD_CONSTANT, LOAD_WORD, LOAD_HALF, LOAD_BYTE = 0x00, 0x20, 0x28, 0x30
LOAD_WORD_AFTER_X, LOAD_HALF_AFTER_X, LOAD_BYTE_AFTER_X = 0x40, 0x48, 0x50
SET_X, SET_X_TO_A, SET_X_TO_HEADER_LENGTH = 0x01, 0x07, 0xB1
AND, JUMP_IF_EQUAL, JUMP_IF_ABOVE, RETURN = 0x54, 0x15, 0x25, 0x06

ETHERTYPE_AT, NETWORK_HEADER_AT = 0xFFFF_F000, 0xFFF0_0000
"""Special offsets: SKF_AD_PROTOCOL and SKF_NET_OFF."""
_SO_ATTACH_FILTER = 26
_JUMP_MAX = 250


class Instruction(NamedTuple):
    """sock_filter: one instruction."""

    code: int
    jump_true: int
    jump_false: int
    operand: int


type Program = Sequence[tuple[int, int, int, int]]
type Test = tuple[int, int, int]
"""A load instruction, its offset, and the value that it must find."""

ACCEPT, DROP = Instruction(RETURN, 0, 0, 0xFFFF_FFFF), Instruction(RETURN, 0, 0, 0)


def if_all(tests: Sequence[Test], *then: Instruction) -> list[Instruction]:
    """Compile code that skips some instructions unless all tests pass."""
    program = list(then)
    for load, offset, value in reversed(tests):
        program[:0] = Instruction(load, 0, 0, offset), Instruction(JUMP_IF_EQUAL, 0, len(program), value)
    return program


def if_among(words: Sequence[int], then: Instruction) -> list[Instruction]:
    """Compile code that runs a return instruction if the loaded word is one of these."""
    program: list[Instruction] = []
    for start in range(0, len(words), _JUMP_MAX):
        *some, last = words[start : start + _JUMP_MAX]
        program += [Instruction(JUMP_IF_EQUAL, len(some) - at, 0, word) for at, word in enumerate(some)]
        program += [Instruction(JUMP_IF_EQUAL, 0, 1, last), then]
    return program


def has_address(offset: int, address: IpAddress) -> list[Test]:
    """Return the tests for an address at an offset."""
    words = struct.iter_unpack("!I", address.packed)
    return [(LOAD_WORD, offset + 4 * index, word) for index, (word,) in enumerate(words)]


def attach_filter(raw: socket.socket, program: Program) -> None:
    """Attach a program to a socket. Raises OSError."""
    code = ctypes.create_string_buffer(b"".join(struct.pack("=HBBI", *line) for line in program))
    # sock_fprog: u16 length, padding, pointer.
    raw.setsockopt(
        socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("@HP", len(program), ctypes.addressof(code))
    )


def replace_filter(raw: socket.socket, program: Program) -> None:
    """Like `attach_filter`, also if the old program and the new one exceed the socket's memory together."""
    try:
        attach_filter(raw, program)
    except OSError:
        attach_filter(raw, [DROP])
        attach_filter(raw, program)


def receive_only(raw: socket.socket, program: Program) -> None:
    """Discard what a new socket has received so far, and attach a program. Raises OSError."""
    attach_filter(raw, [DROP])
    with suppress(BlockingIOError):
        while True:
            raw.recv(1, socket.MSG_DONTWAIT)
    attach_filter(raw, program)
