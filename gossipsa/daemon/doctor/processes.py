"""Finds the running processes of other programs on this host."""

from collections.abc import Iterator
from pathlib import Path

_PROC = Path("/proc")


def command_lines(name: str) -> Iterator[str]:
    """The command line of each process with this name in this network namespace, with NUL separators."""
    return (_text(process / "cmdline") for process in _named(name))


def process_ids(name: str) -> set[int]:
    """The IDs of the processes with this name in this network namespace."""
    return {int(process.name) for process in _named(name)}


def is_running(name: str) -> bool:
    """True if a process with this name runs in this network namespace."""
    return next(command_lines(name), None) is not None


def _named(name: str) -> Iterator[Path]:
    for process in _PROC.glob("[0-9]*"):
        if _text(process / "comm").strip() == name and _shares_network(process):
            yield process


def _shares_network(process: Path) -> bool:
    try:
        return (process / "ns/net").readlink() == (_PROC / "thread-self/ns/net").readlink()
    except OSError:
        # Only root may look. Assume that the process belongs to this host.
        return True


def _text(file: Path) -> str:
    try:
        return file.read_text(errors="replace")
    except OSError:
        return ""
