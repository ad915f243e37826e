"""Formats times and durations for people."""

from __future__ import annotations

import time


def now_s() -> float:
    """The current Unix time. Daemons report ages, which commands turn into times with it."""
    return time.time()


def local_time(unix_s: float) -> str:
    """Date and time in the local time zone."""
    return time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(unix_s))


def duration(seconds: float) -> str:
    """A duration in its two largest units, such as "3 h 20 min"."""
    minutes, rest_s = divmod(int(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    days, hours = divmod(hours, 24)
    parts = [(days, "d"), (hours, "h"), (minutes, "min"), (rest_s, "s")]
    first = next((index for index, (number, _) in enumerate(parts) if number), len(parts) - 1)
    return " ".join(f"{number} {unit}" for number, unit in parts[first : first + 2])
