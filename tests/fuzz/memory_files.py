"""Where targets write what the product reads as a file."""

import tempfile
from functools import cache
from pathlib import Path


@cache
def _directory() -> tempfile.TemporaryDirectory[str]:
    # In memory where that can be had: a file on a disk takes a hundred times as long as reading it.
    memory = Path("/dev/shm")
    return tempfile.TemporaryDirectory(prefix="gossipsa-fuzz-", dir=memory if memory.is_dir() else None)


def directory() -> Path:
    """One for all, gone at the end."""
    return Path(_directory().name)
