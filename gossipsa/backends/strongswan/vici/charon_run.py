"""Tells the runs of charon apart, across restarts of gossipsa."""

from pathlib import Path


def charon_run(vici_path: Path) -> str:
    """Identify a run of charon by the VICI socket, which it creates when it starts. Empty without one."""
    try:
        status = vici_path.stat()
    except OSError:
        return ""
    return f"{status.st_ino}:{status.st_mtime_ns}"
