"""Keeps what takes long to build, under a digest of everything that goes into it."""

import hashlib
import os
import shutil
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import Path

from tests.lab.debian_root import cache, locked

KEPT_MAX = 8
"""Of each kind. The least recently used ones are deleted."""


def digest(root: Path, files: Iterable[Path], *settings: object) -> str:
    """Return a key that changes with the files' names, contents or executable bits, or with a setting."""
    parts = [
        (str(each.relative_to(root)), each.stat().st_mode & 0o100, hashlib.sha256(each.read_bytes()).digest())
        for each in sorted(files)
    ]
    return hashlib.sha256(repr((parts, settings)).encode()).hexdigest()[:20]


def files_below(root: Path, *, without: Collection[str] = ()) -> Iterator[Path]:
    """Yield all files except bytecode. `without` has patterns for the entries of the root itself."""
    for entry in root.iterdir():
        if not any(map(entry.match, (*without, "__pycache__"))):
            yield from files_below(entry) if entry.is_dir() else filter(Path.is_file, [entry])


def copy_built(kind: str, key: Callable[[], str], build: Callable[[Path], None], target: Path) -> None:
    """Copy a result into a directory, after building it if it is not kept.

    The caller gets a copy, so no run can change a kept result, or lose it while using it.
    """
    shelf = cache() / kind
    shelf.mkdir(parents=True, exist_ok=True)
    with locked(shelf.with_suffix(".lock")):
        kept, partial = shelf / key(), shelf / "partial"
        shutil.rmtree(partial, ignore_errors=True)
        if not kept.exists():
            partial.mkdir()
            build(partial)
            # A source that was edited during the build may or may not be in the result.
            kept = partial.rename(kept) if key() == kept.name else partial
        os.utime(kept)
        shutil.copytree(kept, target, dirs_exist_ok=True)
        shutil.rmtree(partial, ignore_errors=True)
        for old in sorted(shelf.iterdir(), key=lambda each: each.stat().st_mtime_ns)[:-KEPT_MAX]:
            # After the rename, an interruption cannot leave half a result under its key.
            shutil.rmtree(old.rename(partial))
