"""Finds and reads files in the format of strongswan.conf(5), whose settings VICI does not report."""

import glob
import os
import re
import stat
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from gossipsa.config_files.input_files import file_bytes
from gossipsa.plain_text import saved_text

STRONGSWAN_CONF = Path("/etc/strongswan.conf")
STRONGSWAN_CONF_PLACES = (
    STRONGSWAN_CONF,
    Path("/etc/strongswan/strongswan.conf"),
    Path("/usr/local/etc/strongswan.conf"),
)
"""Debian and most others; Fedora and EPEL; a build from source."""
_DEPTH_MAX = 10
_INHERITED_MAX = 1_000_000
"""Bounds the work that sections which refer to each other can cause."""
_TOKEN = re.compile(r"\#[^\n]*|[={}\n]|[^\s={}#]+")
_VALUE = re.compile(r'[ \t]*("(?:[^"\\]|\\.)*"|[^\n#}]*)', re.DOTALL)
_STRUCTURE = re.compile(r'\#[^\n]*|[{}]|=(?:"(?:[^"\\]|\\.)*+"|[^\n#}"])*+(?P<unclosed>")?', re.DOTALL)
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)
_ESCAPED = {"n": "\n", "r": "\r", "t": "\t", "\n": ""}
_PATTERN = re.compile(r'[ \t]+("[^"\n]*"|[^\s#]+)')


class Setting(NamedTuple):
    """`name = value`, with the sections around it."""

    path: tuple[str, ...]
    value: str


class Include(NamedTuple):
    """`include pattern`, within some sections."""

    sections: tuple[str, ...]
    pattern: str


class _Reference(NamedTuple):
    """`section : other {`: the section inherits the settings of the other one."""

    section: tuple[str, ...]
    other: tuple[str, ...]


@dataclass(slots=True)
class SettingsFile:
    """The settings of a file and of the files that it includes, with references resolved."""

    values: dict[tuple[str, ...], str] = field(default_factory=dict)
    origins: dict[tuple[str, ...], Path] = field(default_factory=dict)
    """The file that holds each setting."""
    overridden: dict[tuple[str, ...], Path] = field(default_factory=dict)
    """An earlier file that gives a setting another value."""
    unreadable: dict[Path, str] = field(default_factory=dict)
    """Files that could not be read, with the reason."""

    def dotted(self) -> dict[str, str]:
        """The settings by dotted names, such as `charon.plugins.ha.local`."""
        return {".".join(path): value for path, value in self.values.items()}


def find_file() -> Path:
    """The strongswan.conf that charon reads: $STRONGSWAN_CONF, or the first usual place that has one.

    The result does not exist if none of the places has the file.
    """
    if named := os.environ.get("STRONGSWAN_CONF"):
        return Path(named)
    return next((each for each in STRONGSWAN_CONF_PLACES if os.path.exists(each)), STRONGSWAN_CONF)


def find_swanctl_file() -> Path:
    """The swanctl.conf that swanctl reads: in $SWANCTL_DIR, or in `swanctl/` beside strongswan.conf."""
    return Path(os.environ.get("SWANCTL_DIR", find_file().parent / "swanctl")) / "swanctl.conf"


def read_settings(file: Path | None = None) -> dict[str, str]:
    """The settings by dotted names, such as `charon.plugins.ha.local`. Unreadable files are skipped."""
    return read_settings_file(file or find_file()).dotted()


def read_settings_file(file: Path) -> SettingsFile:
    """Read a file with its includes. Never raises: the result lists the files that could not be read."""
    found = SettingsFile()
    references: list[_Reference] = []
    _collect(file, (), (), found, references)
    _inherit(found, references)
    return found


def settings_of_daemon(settings: Mapping[str, str], daemon: str) -> dict[str, str]:
    """The settings as an IKE daemon sees them, all under `charon.`.

    charon-systemd reads its own section first, then `charon`. Every daemon then reads `libstrongswan`.
    """
    merged = dict(settings)
    for section in dict.fromkeys(("libstrongswan", "charon", daemon)):
        for name, value in settings.items():
            if name.startswith(f"{section}."):
                merged[f"charon{name.removeprefix(section)}"] = value
    return merged


def is_enabled(value: str | None, *, default: bool) -> bool:
    """A boolean setting, in any of the spellings that strongSwan accepts."""
    word = (value or "").lower()
    if word in ("yes", "true", "enabled", "1"):
        return True
    return False if word in ("no", "false", "disabled", "0") else default


def text_of(file: Path, unreadable: dict[Path, str]) -> str:
    """Return a file's text. If it cannot be read, return "" and add the reason to `unreadable`."""
    try:
        if stat.S_ISREG(file.stat().st_mode):
            return saved_text(file_bytes(file))
    except (OSError, ValueError) as error:
        unreadable[file] = getattr(error, "strerror", None) or str(error)
    return ""


def included_files(file: Path, pattern: str, unreadable: dict[Path, str]) -> list[Path]:
    """The files that `include pattern` names. A directory that cannot be listed goes into `unreadable`."""
    whole = file.parent / pattern
    try:
        with os.scandir(whole.parent):
            pass
    except PermissionError as error:
        unreadable[whole.parent] = error.strerror or str(error)
    except OSError, ValueError:
        pass
    try:
        return [Path(each) for each in sorted(glob.glob(str(whole)))]
    except ValueError:
        return []


def strongswan_setting(path: str, *, file: Path | None = None) -> str | None:
    """The value of a setting such as `charon.plugins.vici.socket`; None if it is not set.

    Args:
        file: by default the one that charon reads.

    Raises:
        OSError: the file cannot be read.
    """
    start = file or find_file()
    file_bytes(start)
    return read_settings(start).get(path)


def includes(file: Path, other: Path) -> bool:
    """True if an include of the file matches the other file, whether or not that exists."""
    return any(
        isinstance(statement, Include) and other.match(str(file.parent / statement.pattern))
        for statement in parse_statements(text_of(file, {}))
    )


def parse_statements(text: str) -> Iterator[Setting | Include]:
    """The settings and includes of a text, in order. Invalid syntax is skipped."""
    return (each for each in _statements(text) if not isinstance(each, _Reference))


def _statements(text: str) -> Iterator[Setting | Include | _Reference]:
    sections: list[str] = []
    words: list[str] = []
    """The words of the last non-empty line, because a section's brace may be on a later line."""
    at, line_ended = 0, False
    while token := _TOKEN.search(text, at):
        word, at = token[0], token.end()
        if word == "\n":
            line_ended = True
        elif word == "{":
            sections.append(words[0].partition(":")[0] if words else "")
            for other in filter(None, "".join(words).partition(":")[2].split(",")):
                yield _Reference(tuple(sections), tuple(other.split(".")))
            words = []
        elif word == "}":
            del sections[len(sections) - 1 :]
            words = []
        elif word == "=":
            value = _VALUE.match(text, at)
            assert value is not None
            at = value.end()
            if words:
                yield Setting((*sections, words[-1]), _unquoted(value[1].strip()))
            words = []
        elif word[0] != "#":
            if line_ended:
                words, line_ended = [], False
            pattern = _PATTERN.match(text, at) if word == "include" and not words else None
            if pattern is None:
                words.append(word)
            else:
                at = pattern.end()
                yield Include(tuple(sections), pattern[1].strip('"'))


def _syntax_error(text: str) -> str:
    """Name an unclosed quote or an unmatched brace, for which strongSwan ignores the whole configuration."""
    depth = 0
    for token in _STRUCTURE.finditer(text):
        if token["unclosed"]:
            return "a quote is not closed"
        depth += {"{": 1, "}": -1}.get(token[0], 0)
        if depth < 0:
            return "a `}` has no section"
    return "a section lacks its `}`" if depth else ""


def _unquoted(value: str) -> str:
    """Remove the quotes around a value, and resolve the escapes between them as settings_lexer.l does."""
    if len(value) < 2 or value[0] != '"' or value[-1] != '"':
        return value.strip('"')
    return _ESCAPE.sub(lambda match: _ESCAPED.get(match[1], match[1]), value[1:-1])


def _collect(
    file: Path,
    within: tuple[str, ...],
    including: tuple[Path, ...],
    found: SettingsFile,
    references: list[_Reference],
) -> None:
    text = text_of(file, found.unreadable)
    if error := _syntax_error(text):
        found.unreadable[file] = f"syntax error: {error}"
    for statement in _statements(text):
        if isinstance(statement, Setting):
            path = (*within, *statement.path)
            if found.origins.get(path, file) != file and found.values[path] != statement.value:
                found.overridden[path] = found.origins[path]
            found.values[path], found.origins[path] = statement.value, file
        elif isinstance(statement, _Reference):
            references.append(_Reference((*within, *statement.section), statement.other))
        elif len(including) < _DEPTH_MAX:
            for included in included_files(file, statement.pattern, found.unreadable):
                if included != file and included not in including:
                    _collect(included, (*within, *statement.sections), (*including, file), found, references)


def _inherit(found: SettingsFile, references: list[_Reference]) -> None:
    """Copy referenced settings into the sections that refer to them, unless those set their own."""
    others: dict[tuple[str, ...], list[tuple[str, ...]]] = {}
    for section, other in references:
        others.setdefault(section, []).append(other)
    below: dict[tuple[str, ...], list[tuple[str, ...]]] = {other: [] for _, other in references}
    budget = _INHERITED_MAX

    def index(path: tuple[str, ...]) -> None:
        for length in range(1, len(path)):
            if path[:length] in below:
                below[path[:length]].append(path)

    def resolve(section: tuple[str, ...], depth: int) -> None:
        nonlocal budget
        for other in others.pop(section, ()):
            # The referenced section, and its subsections, may inherit as well.
            for inner in templates.pop(other, ()) if depth < _DEPTH_MAX else ():
                resolve(inner, depth + 1)
            for path in below[other][:budget]:
                budget -= 1
                copy = (*section, *path[len(other) :])
                if copy not in found.values and len(copy) <= 2 * _DEPTH_MAX:
                    found.values[copy], found.origins[copy] = found.values[path], found.origins[path]
                    index(copy)

    innermost_first = sorted(others, key=len, reverse=True)
    templates: dict[tuple[str, ...], list[tuple[str, ...]]] = {}
    for section in innermost_first:
        for length in range(1, len(section) + 1):
            templates.setdefault(section[:length], []).append(section)
    for path in found.values if references else ():
        index(path)
    for section in innermost_first:
        resolve(section, 0)
