"""Identifies the process behind a Unix socket, and reports whether it is busy.

The identity distinguishes a restarted charon from a broken connection. The activity distinguishes a slow
charon from one that hangs.
"""

import os
import socket
import struct
import time
from dataclasses import dataclass
from pathlib import Path

import trio

# struct ucred: pid, uid, gid (unix(7)).
_UCRED = struct.Struct("=iII")
# Field numbers of proc(5). `_status` returns the fields after the name, starting with field 3.
_STATE_FIELD = 3 - 3
_USER_TIME_FIELD = 14 - 3
_SYSTEM_TIME_FIELD = 15 - 3
_START_TIME_FIELD = 22 - 3
_BUSY_STATES = frozenset("RD")
"""Thread states that count as busy: running or runnable (R), and waiting for a disk (D)."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CharonProcess:
    """Identifies one run of a process."""

    pid: int
    start_ticks: int
    """Start time in clock ticks since boot. Distinguishes processes with the same pid."""

    @property
    def started_s(self) -> float:
        """The `uptime_s` of the start, rounded up."""
        return (self.start_ticks + 1) / os.sysconf("SC_CLK_TCK")


def uptime_s() -> float:
    """Return the time since the host booted."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def process_behind(connection: trio.socket.SocketType, *, proc: Path = Path("/proc")) -> CharonProcess | None:
    """Return the process at the other end of a Unix socket connection.

    Returns None if the process has exited or is in another pid namespace.
    """
    credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size)
    pid, _, _ = _UCRED.unpack(credentials)
    if pid <= 0:
        return None
    fields = _status(proc / str(pid))
    if fields is None:
        return None
    return CharonProcess(pid=pid, start_ticks=int(fields[_START_TIME_FIELD]))


def user_behind(connection: trio.socket.SocketType) -> int:
    """Return the uid that the process at the other end had when it opened its listening socket."""
    _, uid, _ = _UCRED.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size))
    return int(uid)


def cpu_ticks(process: CharonProcess, *, proc: Path = Path("/proc")) -> int:
    """Return how much processor time a process has used, in clock ticks; 0 if it is gone."""
    fields = _status(proc / str(process.pid))
    return 0 if fields is None else int(fields[_USER_TIME_FIELD]) + int(fields[_SYSTEM_TIME_FIELD])


def wants_processor(process: CharonProcess, *, proc: Path = Path("/proc")) -> bool:
    """True if any thread of the process is running, runnable, or waiting for a disk."""
    try:
        threads = list((proc / str(process.pid) / "task").iterdir())
    except OSError:
        return False
    found = (_status(thread) for thread in threads)
    return any(fields is not None and fields[_STATE_FIELD] in _BUSY_STATES for fields in found)


def _status(directory: Path) -> list[str] | None:
    """Return the fields of a stat file after the name, or None if the file is missing or malformed."""
    try:
        # The name is in parentheses and may contain any character.
        fields = (directory / "stat").read_text().rpartition(")")[2].split()
    except OSError:
        return None
    is_whole = len(fields) > _START_TIME_FIELD and fields[_START_TIME_FIELD].isdecimal()
    return fields if is_whole else None
