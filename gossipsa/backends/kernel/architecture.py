"""The processor architectures whose kernel interfaces match the structures that gossipsa packs by hand."""

import os
import struct
import sys
from typing import NamedTuple

from gossipsa.errors import ConfigurationError

_MACHINES = ("x86_64", "aarch64", "armv6l", "armv7l", "armv8l", "riscv64", "ppc64le", "loongarch64")


class Architecture(NamedTuple):
    """The kernel's machine name and this process's ABI. They differ for 32-bit Python on a 64-bit kernel."""

    machine: str
    byte_order: str
    pointer_bytes: int
    u64_alignment: int


def own_architecture() -> Architecture:
    """Return the architecture of this process."""
    return Architecture(os.uname().machine, sys.byteorder, struct.calcsize("P"), struct.calcsize("BQ") - 8)


def require_supported(architecture: Architecture | None = None) -> None:
    """Raise ConfigurationError if XFRM messages would be wrong on an architecture, by default this one."""
    found = architecture or own_architecture()
    if found.machine not in _MACHINES or found.byte_order != "little" or found.u64_alignment != 8:
        raise ConfigurationError(
            f"unsupported architecture: {8 * found.pointer_bytes}-bit {found.byte_order}-endian Python on "
            f"{found.machine}. The kernel's IPsec structures differ there. Use x86-64 or arm64"
        )
