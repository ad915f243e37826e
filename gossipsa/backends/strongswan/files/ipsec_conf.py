"""Reads the connections of ipsec.conf(5) as strongSwan's starter does.

Source: strongSwan, src/starter/parser (lexer.l, parser.y, conf_parser.c) and src/starter/confread.c.
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from gossipsa.backends.strongswan.files.configuration_file import included_files, text_of

_DEFAULT = "%default"
_DEPTH_MAX = 10
_TOKEN = re.compile(r'#[^\n]*|\n[ \t]*|=|"(?:[^"\\]|\\.)*"|(?:@#)?[^"#=\s]+', re.DOTALL)
_ESCAPE = re.compile(r"\\(\r?\n|.)", re.DOTALL)
_ESCAPED = {"n": "\n", "r": "\r", "t": "\t", "\n": "", "\r\n": ""}


class ConfLine(NamedTuple):
    """A line that is neither empty nor a comment, with quotes removed."""

    is_indented: bool
    words: tuple[str, ...]
    """The words before the equals sign, or all words if there is none."""
    value: str | None
    """What follows the equals sign; None without one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class IpsecConnection:
    """A `conn` section, with what it inherits through `also` and from `conn %default`."""

    name: str
    file: Path
    settings: Mapping[str, str]
    """By keyword, such as `rightsourceip`."""
    origins: Mapping[str, tuple[Path, str]]
    """For each keyword, the file and the `conn` section that sets it."""

    @property
    def is_ignored(self) -> bool:
        """True if starter does not load the section: `auto=ignore`, which is the default."""
        return self.settings.get("auto", "ignore") == "ignore"


@dataclass(frozen=True, slots=True, kw_only=True)
class IpsecConf:
    """The connections of an ipsec.conf and of the files that it includes."""

    connections: Mapping[str, IpsecConnection] = field(default_factory=dict)
    unreadable: Mapping[Path, str] = field(default_factory=dict)
    """Files that could not be read, with the reason."""


@dataclass(slots=True)
class _Section:
    file: Path
    settings: dict[str, tuple[str, Path]] = field(default_factory=dict)
    also: list[str] = field(default_factory=list)


def read_ipsec_conf(file: Path) -> IpsecConf:
    """Read a file with its includes. Never raises: the result lists the files that could not be read."""
    unreadable: dict[Path, str] = {}
    sections: dict[str, _Section] = {}
    current: _Section | None = None
    for origin, line in _lines_with_includes(file, (), unreadable):
        if not line.is_indented:
            is_connection = len(line.words) == 2 and line.words[0] == "conn"
            current = sections.setdefault(line.words[1], _Section(origin)) if is_connection else None
        elif current is not None and line.value is not None and len(line.words) == 1:
            if line.words[0] == "also":
                current.also.append(line.value)
            else:
                current.settings[line.words[0]] = (line.value, origin)
    return IpsecConf(
        connections={name: _connection(name, sections) for name in sections if name != _DEFAULT},
        unreadable=unreadable,
    )


def parse_lines(text: str) -> Iterator[ConfLine]:
    """Split a text into lines of words. A quoted string may span lines."""
    is_indented = False
    words: list[str] = []
    value: list[str] | None = None
    for token in _TOKEN.findall(f"\n{text}\n"):
        if token[0] == "\n":
            if words:
                yield ConfLine(is_indented, tuple(words), None if value is None else " ".join(value))
            is_indented, words, value = len(token) > 1, [], None
        elif token == "=" and value is None:
            value = []
        elif token[0] != "#":
            word = _ESCAPE.sub(_unescape, token[1:-1]) if token[0] == '"' else token
            (words if value is None else value).append(word)


def _unescape(match: re.Match[str]) -> str:
    return _ESCAPED.get(match[1], match[1])


def _lines_with_includes(
    file: Path, including: tuple[Path, ...], unreadable: dict[Path, str]
) -> Iterator[tuple[Path, ConfLine]]:
    for line in parse_lines(text_of(file, unreadable)):
        if line.words[0] != "include" or line.value is not None:
            yield file, line
        elif len(line.words) > 1 and len(including) < _DEPTH_MAX:
            for included in included_files(file, line.words[1], unreadable):
                if included != file and included not in including:
                    yield from _lines_with_includes(included, (*including, file), unreadable)


def _connection(name: str, sections: Mapping[str, _Section]) -> IpsecConnection:
    settings: dict[str, str] = {}
    origins: dict[str, tuple[Path, str]] = {}
    for ancestor in _weakest_first(name, sections):
        for keyword, (value, file) in sections[ancestor].settings.items():
            settings[keyword], origins[keyword] = value, (file, ancestor)
    # An empty value restores the keyword's default.
    kept = {keyword: value for keyword, value in settings.items() if value}
    return IpsecConnection(
        name=name, file=sections[name].file, settings=kept, origins={each: origins[each] for each in kept}
    )


def _weakest_first(name: str, sections: Mapping[str, _Section]) -> Iterator[str]:
    """Yield the section and its ancestors, weakest first. A later `also` overrides an earlier one."""
    if _DEFAULT in sections:
        yield _DEFAULT
    seen = {_DEFAULT, name}
    stack = [(name, iter(sections[name].also))]
    while stack:
        parent = next((each for each in stack[-1][1] if each in sections and each not in seen), None)
        if parent is None:
            yield stack.pop()[0]
        else:
            seen.add(parent)
            stack.append((parent, iter(sections[parent].also)))
