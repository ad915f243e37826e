"""Priorities for the lines that systemd's journal reads from standard error: see sd-daemon(3)."""

import os
from typing import Protocol

_PREFIXES = {"critical": "<2>", "error": "<3>", "warning": "<4>", "info": "<6>", "debug": "<7>"}


class _Stream(Protocol):
    def fileno(self) -> int: ...


class JournalPriorities:
    """Marks lines with their priority if the stream goes to the journal, which removes the mark."""

    def __init__(self, stream: _Stream) -> None:
        self._prefixes = _PREFIXES if _is_journal(stream) else {}

    def mark(self, level: str, text: str) -> str:
        """Mark each line of a text with a level such as `warning`."""
        prefix = self._prefixes.get(level)
        return prefix + text.replace("\n", f"\n{prefix}") if prefix else text


def _is_journal(stream: _Stream) -> bool:
    # A process whose output is redirected still inherits the variable.
    try:
        status = os.fstat(stream.fileno())
    except OSError, ValueError, AttributeError:
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"
