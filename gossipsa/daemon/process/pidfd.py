"""Signals a process and waits for its exit, safe from the reuse of its PID.

The packages' Python is built for an old glibc, and therefore lacks `os.pidfd_open`.
"""

import ctypes
import os
import select

# These numbers are the same on all supported architectures.
_PIDFD_SEND_SIGNAL = 424
_PIDFD_OPEN = 434


def open_process(pid: int) -> int:
    """Return a descriptor that becomes readable when the process exits. Raises ProcessLookupError."""
    return _system_call(_PIDFD_OPEN, pid, 0)


def end_process(pid: int, signal: int) -> None:
    """Send a signal, and wait until the process has exited. Raises ProcessLookupError and PermissionError."""
    process = open_process(pid)
    try:
        _system_call(_PIDFD_SEND_SIGNAL, process, signal, 0, 0)
        select.select([process], [], [])
    finally:
        os.close(process)


def _system_call(*arguments: int) -> int:
    result: int = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
