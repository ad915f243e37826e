"""The changes that `gossipsa init` would make to a host, and what is left for the operator to do."""

import codecs
import os
import re
import stat
from dataclasses import dataclass, field
from difflib import SequenceMatcher
from pathlib import Path
from typing import NamedTuple

from gossipsa.config_files.input_files import file_bytes, path_exists
from gossipsa.errors import ConfigurationError
from gossipsa.key_files import make_directory, sync_directory
from gossipsa.plain_text import saved_text, unix_lines

_NEW_FILE_MODE = 0o644
"""charon may run as its own user, and must read its settings whatever the operator's umask is."""
_ENCODINGS = {
    codecs.BOM_UTF16_LE: "utf-16-le",
    codecs.BOM_UTF16_BE: "utf-16-be",
    codecs.BOM_UTF8: "utf-8",
    b"": "utf-8",
}
"""By byte-order mark."""


class Change(NamedTuple):
    """One changed setting, and what the change affects."""

    setting: str
    effect: str


@dataclass(slots=True, kw_only=True)
class FilePlan:
    """The present and the planned content of a file."""

    file: Path
    old: str | None
    """None if the file does not exist."""
    new: str
    takes_effect: str = ""
    """When the changes take effect, as a clause."""
    changes: list[Change] = field(default_factory=list)
    keeps_format: bool = False
    """Keep the encoding, byte-order mark and line ends of the existing file, instead of UTF-8 with LF."""
    keeps_time: bool = False
    """Keep the time of modification. A later one than charon's start says that charon must restart."""

    @property
    def is_changed(self) -> bool:
        """True if the file has to be written."""
        return self.new != self.old

    def write(self) -> None:
        """Replace the file atomically, keeping its owner, mode and symlinks. Raises ConfigurationError."""
        target = self.file.resolve()
        temporary = target.with_name(f".{target.name}.{os.getpid()}")
        try:
            for directory in (each for each in reversed(target.parents) if not path_exists(each)):
                make_directory(directory)
                directory.chmod(0o755)
            status = None if self.old is None else target.stat()
            data = (
                _saved_like(file_bytes(target), self.new)
                if status and self.keeps_format
                else self.new.encode()
            )
            try:
                # Private from the start, because strongSwan's files may hold secrets.
                descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
                with open(descriptor, "wb") as opened:
                    if status is not None:
                        os.fchown(opened.fileno(), status.st_uid, status.st_gid)
                    os.fchmod(opened.fileno(), stat.S_IMODE(status.st_mode) if status else _NEW_FILE_MODE)
                    opened.write(data)
                    opened.flush()
                    if status is not None and self.keeps_time:
                        os.utime(opened.fileno(), ns=(status.st_atime_ns, status.st_mtime_ns))
                    os.fsync(opened.fileno())
                temporary.replace(target)
                sync_directory(target)
            finally:
                temporary.unlink(missing_ok=True)
        except OSError as error:
            raise ConfigurationError(f"{self.file}: cannot be written: {error.strerror}") from None


@dataclass(slots=True, kw_only=True)
class Plan:
    """Everything that one run of `gossipsa init` decided."""

    files: list[FilePlan] = field(default_factory=list)
    precautions: list[FilePlan] = field(default_factory=list)
    """Changes that only `gossipsa setup` plans, and that need no restart or reload now."""
    warnings: list[str] = field(default_factory=list)
    suggestions: list[str] = field(default_factory=list)
    """Optional settings that suit this host. A suggestion may have several lines."""
    steps: list[str] = field(default_factory=list)
    """What the operator must do before gossipsa starts, in order. A step may have several lines."""
    last_steps: list[str] = field(default_factory=list)
    """What the operator must do once gossipsa runs."""


def read_if_present(file: Path) -> str | None:
    """The text of a file, or None if it does not exist. Raises ConfigurationError."""
    try:
        return unix_lines(saved_text(file_bytes(file), "strict"))
    except FileNotFoundError:
        return None
    except OSError as error:
        raise ConfigurationError(f"{file}: cannot be read: {error.strerror}") from None
    except UnicodeDecodeError:
        raise ConfigurationError(
            f"{file}: cannot be edited, because it is not UTF-8. Convert it to UTF-8"
        ) from None


def _saved_like(original: bytes, text: str) -> bytes:
    """Encode a text like the original. Unchanged lines keep their ends, and the others get the usual one."""
    mark = next(each for each in _ENCODINGS if original.startswith(each))
    parts = re.split(r"(\r\n|\r|\n)", saved_text(original))
    old_lines, old_ends = parts[:-1:2], parts[1::2]
    *lines, last = text.split("\n")
    ends = [max(("\n", "\r\n", "\r"), key=old_ends.count)] * len(lines)
    for old, new, count in SequenceMatcher(None, old_lines, lines).get_matching_blocks():
        ends[new : new + count] = old_ends[old : old + count]
    ended = "".join(line + end for line, end in zip(lines, ends, strict=True))
    return mark + (ended + last).encode(_ENCODINGS[mark])


def can_write(file: Path) -> bool:
    """True if this process may create or replace the file."""
    directory = next(each for each in file.resolve().parents if os.path.exists(each))
    return os.access(directory, os.W_OK)
