"""The kernel's settings for connection tracking."""

from pathlib import Path

_SYSCTLS = Path("/proc/sys/net/netfilter")


def read_sysctl(name: str) -> int | None:
    """Return the value of net.netfilter.nf_conntrack_NAME; None if the kernel has no such setting."""
    try:
        return int((_SYSCTLS / f"nf_conntrack_{name}").read_text())
    except OSError, ValueError:
        return None


def is_tracking_loaded() -> bool:
    """Return True if the kernel can track connections. Opening a `ConntrackTable` would load the module."""
    return read_sysctl("count") is not None
