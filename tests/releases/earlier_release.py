"""The previous release, from the repository's own history. After a release, make its commit `LATEST`."""

import contextlib
import os
import subprocess
import sys
import tempfile
import zlib
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[2]
_PROGRAM = """#!{python}
import sys

sys.path.insert(0, {source!r})

from gossipsa.cli import main

if __name__ == "__main__":
    sys.exit(main())
"""
"""As pip writes it, which needs no such path."""
_PIDFD_CALLS = """
from ctypes import CDLL as _CDLL
os.pidfd_open = lambda pid: _CDLL(None).syscall(434, pid, 0)
signal.pidfd_send_signal = lambda pidfd, number: _CDLL(None).syscall(424, pidfd, number, None, 0)
"""
"""0.8.0 ran on Debian's Python. To restart, it needs two functions of it that ours lacks."""


class NoHistoryError(Exception):
    """A copy of the repository without that commit."""


@dataclass(frozen=True, slots=True)
class Release:
    """A release, by its commit."""

    commit: str

    def __str__(self) -> str:
        return self.commit

    @property
    def directory(self) -> Path:
        """Where `source` puts it."""
        return ROOT / "out" / "released" / self.commit

    @property
    def program(self) -> Path:
        """Its `gossipsa` for this interpreter. Another one, since deleted, may have extracted the source."""
        name = f"bin-{zlib.crc32(os.fsencode(sys.executable)):08x}"
        return made_once(self.source() / name, self._write_program) / "gossipsa"

    def source(self) -> Path:
        """A directory with `gossipsa` as it was released: run there, `python -m gossipsa` is that release.

        Raises:
            NoHistoryError: see there.
        """
        return made_once(self.directory, self._extract)

    def unpack(self, directory: Path, *paths: str) -> None:
        """Write these files and folders of the release into a directory. Raises NoHistoryError."""
        archive = subprocess.run(
            ["git", "archive", self.commit, *paths], cwd=ROOT, capture_output=True, check=False
        )
        if archive.returncode:
            raise NoHistoryError(f"{self.commit} is not in this copy of the history: git fetch --unshallow")
        subprocess.run(["tar", "-x"], cwd=directory, input=archive.stdout, check=True)

    def _extract(self, directory: Path) -> None:
        self.unpack(directory, "gossipsa")
        for module in directory.rglob("graceful_restart.py"):
            module.write_text(module.read_text() + _PIDFD_CALLS)
        named = ("-s", directory, "-p", self.directory)
        subprocess.run([sys.executable, "-m", "compileall", "-q", *named, directory], check=True)

    def _write_program(self, directory: Path) -> None:
        program = directory / "gossipsa"
        program.write_text(_PROGRAM.format(python=sys.executable, source=str(self.directory)))
        program.chmod(0o755)


def made_once(directory: Path, make: Callable[[Path], None]) -> Path:
    """A directory that is made whole or not at all, whoever else makes it at the same time."""
    if not directory.exists():
        directory.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=directory.parent) as temporary:
            made = Path(temporary, "made")
            made.mkdir()
            make(made)
            # It fails if somebody else was sooner.
            with contextlib.suppress(OSError):
                made.rename(directory)
    return directory


LATEST = Release("60501fb1")
"""Version 0.8.0."""
