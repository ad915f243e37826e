"""The parts of bpf(2) that load programs and attach them to a cgroup. Source: include/uapi/linux/bpf.h.

Every function raises OSError.
"""

import ctypes
import errno
import os
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from enum import IntEnum
from typing import NamedTuple

from gossipsa.backends.kernel.architecture import own_architecture

_SYSTEM_CALLS = {
    ("x86_64", 8): 321,
    ("aarch64", 8): 280,
    ("riscv64", 8): 280,
    ("loongarch64", 8): 280,
    ("ppc64le", 8): 361,
    **{(machine, 4): 386 for machine in ("aarch64", "armv6l", "armv7l", "armv8l")},
}
"""The number of bpf(2), by machine and pointer size."""
_PROG_LOAD, _PROG_ATTACH, _PROG_DETACH = 5, 8, 9
_PROG_GET_FD_BY_ID, _OBJ_GET_INFO_BY_FD, _PROG_QUERY = 13, 15, 16
_TYPE_CGROUP_SKB, _TYPE_CGROUP_SOCK_ADDR = 8, 18
_ALLOW_MULTI = 2
"""The program runs in addition to those of other software, and no child cgroup can override it."""
_ATTRIBUTE_BYTES = 128
_INSTRUCTION_BYTES = 8
_PROGRAMS_MAX = 64
_INFO = struct.Struct("=4xI56x16s")


class Hook(IntEnum):
    """Where a cgroup program runs (enum bpf_attach_type)."""

    INGRESS = 0
    EGRESS = 1
    BIND4 = 8
    BIND6 = 9


class ProgramInfo(NamedTuple):
    """How the kernel identifies a loaded program."""

    id: int
    name: str


@contextmanager
def loaded(code: bytes, hook: Hook, *, name: str) -> Iterator[int]:
    """Load a program and yield its descriptor. The kernel keeps the program for as long as it is attached."""
    kind = _TYPE_CGROUP_SKB if hook in (Hook.INGRESS, Hook.EGRESS) else _TYPE_CGROUP_SOCK_ADDR
    instructions, licence = ctypes.create_string_buffer(code), ctypes.create_string_buffer(b"Apache-2.0")
    count = len(code) // _INSTRUCTION_BYTES
    addresses = ctypes.addressof(instructions), ctypes.addressof(licence)
    program, _ = _call(
        _PROG_LOAD, struct.pack("=IIQQ24x16s4xI", kind, count, *addresses, name.encode(), hook)
    )
    try:
        yield program
    finally:
        os.close(program)


@contextmanager
def opened(program_id: int) -> Iterator[int]:
    """Yield a descriptor of a loaded program. Needs CAP_SYS_ADMIN."""
    program, _ = _call(_PROG_GET_FD_BY_ID, struct.pack("=I", program_id))
    try:
        yield program
    finally:
        os.close(program)


def info(program: int) -> ProgramInfo:
    """Return the ID and name of a program."""
    buffer = ctypes.create_string_buffer(_INFO.size)
    _call(_OBJ_GET_INFO_BY_FD, struct.pack("=IIQ", program, _INFO.size, ctypes.addressof(buffer)))
    program_id, name = _INFO.unpack(buffer.raw)
    return ProgramInfo(program_id, name.rstrip(b"\0").decode())


def attach(cgroup: int, program: int, hook: Hook) -> None:
    """Attach a program to a cgroup. It stays attached after this process exits."""
    _call(_PROG_ATTACH, struct.pack("=IIII", cgroup, program, hook, _ALLOW_MULTI))


def detach(cgroup: int, program: int, hook: Hook) -> None:
    """Detach a program from a cgroup."""
    _call(_PROG_DETACH, struct.pack("=III", cgroup, program, hook))


def attached(cgroup: int, hook: Hook) -> tuple[int, ...]:
    """Return the IDs of the programs that are attached to a cgroup. Needs CAP_NET_ADMIN."""
    ids = (ctypes.c_uint32 * _PROGRAMS_MAX)()
    _, answer = _call(_PROG_QUERY, struct.pack("=II8xQI", cgroup, hook, ctypes.addressof(ids), len(ids)))
    (count,) = struct.unpack_from("=24xI", answer)
    return tuple(ids[:count])


def _call(command: int, attribute: bytes) -> tuple[int, bytes]:
    """Return the result of the system call, and the attribute as the kernel left it."""
    architecture = own_architecture()
    number = _SYSTEM_CALLS.get((architecture.machine, architecture.pointer_bytes))
    if number is None:
        raise OSError(errno.ENOSYS, f"the system call number of bpf(2) on {architecture.machine} is unknown")
    buffer = ctypes.create_string_buffer(attribute, _ATTRIBUTE_BYTES)
    libc = ctypes.CDLL(None, use_errno=True)
    result = libc.syscall(ctypes.c_long(number), ctypes.c_long(command), buffer, ctypes.c_long(len(buffer)))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result, buffer.raw
