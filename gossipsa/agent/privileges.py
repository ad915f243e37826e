"""Drops capabilities after startup, so that network input is parsed without privileges."""

import ctypes
import os

from gossipsa.errors import GossipsaError

CAP_NET_ADMIN = 12

# include/uapi/linux/capability.h, include/uapi/linux/prctl.h
_VERSION_3 = 0x20080522
_PR_SET_NO_NEW_PRIVS = 38


class PrivilegesError(GossipsaError):
    """The kernel refused to drop the process's privileges."""


def keep_capabilities(*kept: int) -> None:
    """Permanently drop all capabilities except `kept`. Call this before starting threads.

    Args:
        kept: capability numbers below 32.

    Raises:
        PrivilegesError: the kernel refused.
    """
    libc = ctypes.CDLL(None, use_errno=True)
    header = (ctypes.c_uint32 * 2)(_VERSION_3, 0)
    mask = sum(1 << number for number in kept)
    # Effective, permitted and inheritable sets for capabilities 0 to 31, then for 32 to 63.
    sets = (ctypes.c_uint32 * 6)(mask, mask, 0)
    if libc.prctl(_PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 or libc.capset(header, sets) != 0:
        raise PrivilegesError(f"cannot drop privileges: {os.strerror(ctypes.get_errno())}")
