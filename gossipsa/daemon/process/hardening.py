"""Protects keys in memory: disables swapping, core dumps, and debugging by the same user."""

import ctypes
import os
import resource

# include/uapi/linux/prctl.h, include/uapi/asm-generic/mman.h
_PR_SET_DUMPABLE = 4
_MCL_CURRENT = 1
_MCL_FUTURE = 2
_MCL_ONFAULT = 4


def harden_process() -> tuple[str, ...]:
    """Apply every protection that is permitted. Returns a log message for each one that failed."""
    refused = []
    try:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    except (OSError, ValueError) as error:
        refused.append(f"cannot disable core dumps, which could contain keys: {error}")
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.prctl(_PR_SET_DUMPABLE, 0, 0, 0, 0) != 0:
        refused.append(
            "cannot protect the process from debuggers and core dumps (PR_SET_DUMPABLE): "
            f"{os.strerror(ctypes.get_errno())}"
        )
    refused.extend(_lock_memory(libc))
    return tuple(refused)


def _lock_memory(libc: ctypes.CDLL) -> list[str]:
    # With a finite limit, later allocations would fail once it is reached.
    try:
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
    except OSError, ValueError:
        # CAP_IPC_LOCK ignores the limit. Without that capability, a limit of 0 makes mlockall fail.
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (0, resource.getrlimit(resource.RLIMIT_MEMLOCK)[1]))
    # MCL_ONFAULT: otherwise every thread's whole stack becomes resident.
    if libc.mlockall(_MCL_CURRENT | _MCL_FUTURE | _MCL_ONFAULT) != 0:
        return [
            f"keys may be swapped to disk: memory cannot be locked ({os.strerror(ctypes.get_errno())}); set "
            "LimitMEMLOCK=infinity in the systemd unit, or `ulimit -l unlimited`"
        ]
    return []
