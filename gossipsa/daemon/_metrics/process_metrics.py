"""The standard `process_*` metrics, with the names and help texts of Prometheus' client libraries."""

from __future__ import annotations

import os
import resource
import time
from contextlib import suppress
from functools import cache
from pathlib import Path

from gossipsa.daemon._declarations import Family

PREFIX = "process"
_SELF = Path("/proc/self")
_START_TIME = 22 - 3
"""proc(5): the text after the command's closing parenthesis begins with field 3."""


def process_families() -> tuple[Family, ...]:
    """The current values."""
    pages = (_SELF / "statm").read_text().split()
    page_bytes = resource.getpagesize()
    families = [
        _family("virtual_memory_bytes", "Virtual memory size in bytes.", int(pages[0]) * page_bytes),
        _family("resident_memory_bytes", "Resident memory size in bytes.", int(pages[1]) * page_bytes),
        _family("start_time_seconds", "Start time of the process since unix epoch in seconds.", _started_s()),
        _family(
            "cpu_seconds_total",
            "Total user and system CPU time spent in seconds.",
            time.process_time(),
            kind="counter",
        ),
        _family(
            "max_fds",
            "Maximum number of open file descriptors.",
            resource.getrlimit(resource.RLIMIT_NOFILE)[0],
        ),
    ]
    # A hardened process that does not run as root may not list its own descriptors.
    with suppress(OSError):
        open_fds = len(os.listdir(_SELF / "fd"))
        families.append(_family("open_fds", "Number of open file descriptors.", open_fds))
    return tuple(families)


@cache
def _started_s() -> float:
    """The start time, computed once so that it does not change when the host's clock is set."""
    fields = (_SELF / "stat").read_text().rpartition(")")[2].split()
    after_boot_s = int(fields[_START_TIME]) / os.sysconf("SC_CLK_TCK")
    return round(time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + after_boot_s, 2)


def _family(name: str, text: str, value: float, *, kind: str = "gauge") -> Family:
    return Family(name, kind, text, {"": value})
