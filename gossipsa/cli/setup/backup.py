"""Writes planned files, and records what `gossipsa setup --undo` needs.

Each run has a directory with a copy of each file that it edited, below the file's own path. Beside the copy
is the result of the edit, which version 0.4.0 did not keep.
"""

import shutil
import tempfile
import time
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import msgspec

from gossipsa.cli.setup.plan.plan import FilePlan, read_if_present
from gossipsa.cli.setup.terminal import say
from gossipsa.config_files.input_files import is_file, path_exists
from gossipsa.errors import ConfigurationError
from gossipsa.key_files import make_directory, replace_file, write_file

_RESULT = ".after-setup"
_RECORD = "edits.json"
_BEFORE_UNDO = "before-undo-"
_RUNS = "[0-9]*-*"


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """What setup has done beside editing files."""

    replaced_keepalived: bool = False
    keepalived_was_enabled: bool = True
    enabled_charon: str = ""
    """charon's unit, if keepalived's scripts used to start it."""
    owes_test_move: bool = False


class Edit(NamedTuple):
    """One run's edit of one file."""

    copy: Path
    before: str
    after: str | None


class Backup:
    """The copies of one run, in a private directory. Beside its original, a copy could match an `include`."""

    def __init__(self, config: Path, *, is_undo: bool = False) -> None:
        self._label = _BEFORE_UNDO if is_undo else ""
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
            if self._directory is not None and path_exists(self._place(each.file)):
                write_file(Path(f"{self._place(each.file)}{_RESULT}"), each.new.encode())
        for each in changed:
            each.write()
            self._written.add(each.file)

    def take_back(self, files: Iterable[FilePlan]) -> None:
        """Reverse `write`, even if it failed halfway. Raises ConfigurationError."""
        for each in files:
            if each.is_changed and read_if_present(each.file) == each.new:
                if each.old is None:
                    each.file.unlink()
                else:
                    self.write([replace(each, old=each.new, new=each.old)])

    def remove(self, file: Path) -> None:
        """Move a file into the backup, if it exists. Raises ConfigurationError."""
        if path_exists(file):
            self._copy(file)
            file.unlink()

    def edits(self) -> dict[Path, list[Edit]]:
        """The edits that have not been undone, by file, oldest first."""
        copies = [
            (each.stat().st_mtime_ns, each, "/" / each.relative_to(run))
            for run in self._parent.glob(_RUNS)
            for each in run.rglob("*")
            if is_file(each) and each.suffix != _RESULT
        ]
        found: dict[Path, list[Edit]] = {}
        for _, copy, file in sorted(copies):
            edit = Edit(copy, read_if_present(copy) or "", read_if_present(Path(f"{copy}{_RESULT}")))
            found.setdefault(file, []).append(edit)
        return found

    def last_undone(self, file: Path) -> Path | None:
        """The copy that the latest undo has kept of a file."""
        copies = (run / file.resolve().relative_to("/") for run in self._parent.glob(f"{_BEFORE_UNDO}*"))
        return max(filter(path_exists, copies), key=lambda each: each.stat().st_mtime_ns, default=None)

    def mark_undone(self) -> None:
        """Keep all copies, but hide them from `edits`."""
        for run in list(self._parent.glob(_RUNS)):
            run.rename(run.with_name(f"undone-{run.name}"))

    @property
    def record(self) -> Record:
        """Raises ConfigurationError."""
        file = self._parent / _RECORD
        try:
            return msgspec.json.decode(read_if_present(file) or "{}", type=Record)
        except (msgspec.DecodeError, RecursionError, UnicodeError) as error:
            raise ConfigurationError(f"{file}: is damaged ({error}). Delete it, and try again") from None

    def note(self, **changes: object) -> None:
        """Change fields of the record. Raises ConfigurationError."""
        if (changed := msgspec.structs.replace(self.record, **changes)) == Record():
            (self._parent / _RECORD).unlink(missing_ok=True)
        else:
            make_directory(self._parent)
            write_file(self._parent / _RECORD, msgspec.json.encode(changed))

    def _place(self, file: Path) -> Path:
        if self._directory is None:
            make_directory(self._parent)
            prefix = self._label + time.strftime("%Y%m%d-%H%M-")
            self._directory = Path(tempfile.mkdtemp(prefix=prefix, dir=self._parent))
            say(f"Backups are in {self._directory}.")
        return self._directory / file.resolve().relative_to("/")

    def _copy(self, file: Path) -> None:
        try:
            copy = self._place(file)
            make_directory(copy.parent)
            replace_file(copy, file.read_bytes())
            shutil.copymode(file, copy)
        except OSError as error:
            raise ConfigurationError(
                f"{file}: cannot be copied to {self._parent}: {error.strerror}"
            ) from None
