"""A clock that counts the time for which the computer sleeps, so that a due timer fires on waking."""

import os
import time

import trio

from gossipsa.errors import KernelError


def waking_ns() -> int:
    """Nanoseconds since the computer was started, those of its sleep as well."""
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME)


class WakingTimer:
    """For one task. Raises KernelError on construction."""

    def __init__(self) -> None:
        try:
            self._descriptor = os.timerfd_create(time.CLOCK_BOOTTIME, flags=os.TFD_NONBLOCK | os.TFD_CLOEXEC)
        except OSError as error:
            raise KernelError(f"cannot create a timer: {error.strerror}", errno=error.errno or 0) from None

    def close(self) -> None:
        os.close(self._descriptor)

    async def wait_until(self, deadline_ns: int) -> None:
        """Returns at once if that is over."""
        if deadline_ns <= waking_ns():
            await trio.lowlevel.checkpoint()
            return
        os.timerfd_settime_ns(self._descriptor, flags=os.TFD_TIMER_ABSTIME, initial=deadline_ns)
        await trio.lowlevel.wait_readable(self._descriptor)
