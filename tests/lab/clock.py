"""Chooses the clock of user-mode Linux. `uml_clock.c` implements it."""

import ctypes
import functools
import os
import platform
import time
from typing import NamedTuple

CLOCK_VARIABLE, SLOWDOWN_VARIABLE = "GOSSIPSA_LAB_CLOCK", "GOSSIPSA_LAB_SLOWDOWN"
SLOWDOWN = 4
"""The default for the virtual clock. All hosts share one processor, which seems this many times as fast."""
_AT_HWCAP2, _HWCAP2_FSGSBASE = 26, 2


class ClockSettingError(ValueError):
    """An environment variable names no clock."""


class Clock(NamedTuple):
    """A virtual clock follows the guest's processor time, and skips idle time."""

    is_virtual: bool
    slowdown: float

    def __str__(self) -> str:
        kind = "virtual" if self.is_virtual else "real"
        note = "" if self == REAL else "; its seconds are not for publication"
        return f"{kind} clock, slowdown {self.slowdown}{note}"


REAL = Clock(is_virtual=False, slowdown=1)


def chosen() -> Clock:
    """Return the clock that the environment asks for, or the real one if a virtual one cannot work."""
    kind = os.environ.get(CLOCK_VARIABLE) or "virtual"
    if kind not in ("virtual", "real"):
        raise ClockSettingError(f"{CLOCK_VARIABLE} is {kind!r}; set it to virtual or real")
    is_virtual = kind == "virtual" and can_be_virtual()
    slowdown = os.environ.get(SLOWDOWN_VARIABLE) or str(SLOWDOWN if is_virtual else 1)
    if not (slowdown.isdecimal() and 1 <= int(slowdown) <= 100):
        raise ClockSettingError(
            f"{SLOWDOWN_VARIABLE} is {slowdown!r}; set it to a whole number from 1 to 100"
        )
    return Clock(is_virtual, int(slowdown))


def use_real_clock(slowdown: int = 1) -> None:
    """Run all later jobs of this process on the real clock, by default at full speed."""
    os.environ.update({CLOCK_VARIABLE: "real", SLOWDOWN_VARIABLE: str(slowdown)})


@functools.cache
def can_be_virtual() -> bool:
    """Processes must be able to read their GS base, and processor time must be exact instead of sampled."""
    return (
        platform.machine() == "x86_64"
        and bool(ctypes.CDLL(None).getauxval(_AT_HWCAP2) & _HWCAP2_FSGSBASE)
        and len({time.process_time_ns() for _ in range(100)}) > 10
    )
