"""Gives up the rights of a process once it has what they are for: it reads what comes without any."""

from __future__ import annotations

import ctypes
import os

from gossipsa.errors import GossipsaError

CAP_NET_ADMIN = 12

# include/uapi/linux/capability.h, include/uapi/linux/prctl.h
_VERSION_3 = 0x20080522
_PR_SET_NO_NEW_PRIVS = 38


class PrivilegesError(GossipsaError):
    """The kernel did not let us give them up."""


def keep_capabilities(*kept: int) -> None:
    """No other capability is left, and none comes back. Call it before there are other threads.

    Args:
        kept: numbers below 32.

    Raises:
        PrivilegesError: it cannot be done.
    """
    libc = ctypes.CDLL(None, use_errno=True)
    header = (ctypes.c_uint32 * 2)(_VERSION_3, 0)
    mask = sum(1 << number for number in kept)
    # Effective, permitted, inheritable; then the same of numbers from 32 up.
    sets = (ctypes.c_uint32 * 6)(mask, mask, 0)
    if libc.prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 or libc.capset(header, sets) != 0:
        raise PrivilegesError(f"cannot drop privileges: {os.strerror(ctypes.get_errno())}")
