"""A clock that counts the time for which the computer sleeps, so that a due timer fires on waking."""

from __future__ import annotations

import ctypes
import os
import struct
import time

import trio

from gossipsa.daemon.clock import NS_PER_S
from gossipsa.errors import KernelError

# include/uapi/linux/time.h, include/linux/timerfd.h
_CLOCK_BOOTTIME = 7
_TFD_NONBLOCK_CLOEXEC = os.O_NONBLOCK | os.O_CLOEXEC
_TFD_TIMER_ABSTIME = 1
_ITIMERSPEC = struct.Struct("@llll")
"""Interval, and when it is to end: seconds and nanoseconds each."""


def waking_ns() -> int:
    """Nanoseconds since the computer was started, those of its sleep as well."""
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


class WakingTimer:
    """For one task. Raises KernelError on construction."""

    def __init__(self) -> None:
        # Python has functions for it since 3.13.
        self._libc = ctypes.CDLL(None, use_errno=True)
        self._descriptor = self._libc.timerfd_create(_CLOCK_BOOTTIME, _TFD_NONBLOCK_CLOEXEC)
        if self._descriptor < 0:
            raise KernelError(
                f"cannot create a timer: {os.strerror(ctypes.get_errno())}", errno=ctypes.get_errno()
            )

    def close(self) -> None:
        os.close(self._descriptor)

    async def wait_until(self, deadline_ns: int) -> None:
        """Returns at once if that is over."""
        if deadline_ns <= waking_ns():
            await trio.lowlevel.checkpoint()
            return
        when = _ITIMERSPEC.pack(0, 0, *divmod(deadline_ns, NS_PER_S))
        self._libc.timerfd_settime(self._descriptor, _TFD_TIMER_ABSTIME, when, None)
        await trio.lowlevel.wait_readable(self._descriptor)
