"""Writes planned files, and keeps what they held before."""

from __future__ import annotations

import shutil
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path

from gossipsa.cli._setup.terminal import say
from gossipsa.cli.host_setup.plan import FilePlan, read_if_present
from gossipsa.errors import ConfigurationError
from gossipsa.key_files import make_directory, replace_file


class Backup:
    """The copies of one run, in a private directory. Beside its original, a copy could match an `include`."""

    def __init__(self, config: Path) -> None:
        self._parent = config.with_name("backup")
        self._directory: Path | None = None
        self._written: set[Path] = set()

    def write(self, files: Iterable[FilePlan]) -> None:
        """Write the files that change, after all have been copied. Raises ConfigurationError."""
        changed = [each for each in files if each.is_changed]
        for each in changed:
            if read_if_present(each.file) != each.old:
                raise ConfigurationError(f"{each.file}: was changed meanwhile. Run this command again")
            if each.old is not None and each.file not in self._written:
                self._copy(each.file)
        for each in changed:
            each.write()
            self._written.add(each.file)

    def _copy(self, file: Path) -> None:
        try:
            if self._directory is None:
                make_directory(self._parent)
                self._directory = Path(
                    tempfile.mkdtemp(prefix=time.strftime("%Y%m%d-%H%M-"), dir=self._parent)
                )
                say(f"Backups are in {self._directory}.")
            copy = self._directory / file.resolve().relative_to("/")
            make_directory(copy.parent)
            replace_file(copy, file.read_bytes())
            shutil.copymode(file, copy)
        except OSError as error:
            raise ConfigurationError(
                f"{file}: cannot be copied to {self._parent}: {error.strerror}"
            ) from None
