"""Changes single keys of a TOML text, and keeps everything else, including comments."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from gossipsa.errors import ConfigurationError

TomlValue = str | int | list[str] | dict[str, list[str]]

_TOKEN = re.compile(
    r'''"""(?:[^\\]|\\.)*?"{3,5}|"(?:[^"\\\n]|\\.)*"|'{3}.*?'{3,5}|'[^'\n]*'|\#[^\r\n]*|\n|[^\s"'\#]''',
    re.DOTALL,
)


class _Statement(NamedTuple):
    """A table header or a `key = value`, by its offsets in the text."""

    table: str
    key: str
    """Empty for a header."""
    start: int
    value_start: int
    end: int
    comments: tuple[str, ...]
    """The comments inside a value that spans lines."""


def toml_text(value: TomlValue) -> str:
    """A value in TOML syntax, on one line."""
    if isinstance(value, Mapping):
        return "{ " + ", ".join(f"{toml_text(key)} = {toml_text(each)}" for key, each in value.items()) + " }"
    return json.dumps(value, ensure_ascii=False)


def parse_setting(text: str) -> tuple[str, str, TomlValue]:
    """Parse `TABLE.KEY=VALUE`. A value that is not valid TOML is a string. Raises ValueError."""
    found = re.fullmatch(r"([a-z_]+)\.([a-z_0-9]+)=(.+)", text)
    if found is None:
        raise ValueError("expected TABLE.KEY=VALUE, such as replication.replicas=3")
    table, key, written = found.groups()
    try:
        value = tomllib.loads(f"value = {written}")["value"]
        toml_text(value)
    except (tomllib.TOMLDecodeError, TypeError, RecursionError):
        value = written
    return table, key, value


def set_key(text: str, table: str, key: str, value: TomlValue | None) -> str:
    """Return the text with a key of a top-level table set, or removed if the value is None.

    Raises:
        ConfigurationError: the text defines the table in a form that cannot be edited, such as inline.
    """
    expected = tomllib.loads(text)
    section = expected.get(table, {})
    if isinstance(section, dict):
        if section.get(key) == value:
            return text
        changed = {**section, key: value}
        expected[table] = {name: each for name, each in changed.items() if each is not None}
        edited = _edited(text, table, key, value)
        try:
            if tomllib.loads(edited) == expected:
                return edited
        except tomllib.TOMLDecodeError:
            pass
    edit = f"Remove {key}" if value is None else f"Set {key} = {toml_text(value)}"
    raise ConfigurationError(
        f"cannot edit {table}.{key}, because it is not written as a plain key under [{table}]. "
        f"{edit} there yourself"
    )


def _edited(text: str, table: str, key: str, value: TomlValue | None) -> str:
    statements = [each for each in _statements(text) if each.table == table]
    old = next((each for each in statements if each.key == key), None)
    if old is not None:
        before = text[: old.start] + "".join(f"{comment}\n" for comment in old.comments)
        if value is None:
            return before + text[old.end :].lstrip(" \t").removeprefix("\n")
        return before + text[old.start : old.value_start] + toml_text(value) + text[old.end :]
    assert value is not None
    line = f"{key} = {toml_text(value)}\n"
    text = text if text.endswith("\n") else text + "\n"
    if not statements:
        return f"{text}\n[{table}]\n{line}"
    end = text.index("\n", statements[-1].end) + 1
    # A commented-out example of the key shows where the key belongs.
    following = next((each.start for each in _statements(text) if each.start >= end), len(text))
    example = re.compile(rf"^#\s?{re.escape(key)}\s*=.*\n", re.MULTILINE)
    found = example.search(text, statements[0].end, following)
    at = found.end() if found else end
    return text[:at] + line + text[at:]


def _statements(text: str) -> Iterator[_Statement]:
    table, depth = "", 0
    tokens: list[re.Match[str]] = []
    comments: list[str] = []
    for token in _TOKEN.finditer(text + "\n"):
        word = token[0]
        if word[0] == "#":
            comments += [word] if depth else []
        elif word != "\n":
            tokens.append(token)
            depth += (word in "[{") - (word in "]}")
        elif tokens and not depth:
            words = [each[0] for each in tokens]
            start, end = tokens[0].start(), tokens[-1].end()
            if words[0] == "[":
                table = "".join(words).strip("[]\"'")
                yield _Statement(table, "", start, end, end, ())
            else:
                equals = words.index("=")
                key = "".join(words[:equals]).strip("\"'")
                yield _Statement(table, key, start, tokens[equals + 1].start(), end, tuple(comments))
            tokens, comments = [], []
