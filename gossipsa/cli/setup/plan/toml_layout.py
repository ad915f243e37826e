"""Edits TOML with tomlkit, and keeps each comment with the setting that it describes.

By itself, tomlkit drops the comments of a replaced value, and adds a key below the comment that introduces
the next table.
"""

import re
from collections import Counter
from typing import Any

import tomlkit
from tomlkit.exceptions import TOMLKitError
from tomlkit.items import AbstractTable, AoT, Comment, Item, Key, Table

type _Body = list[tuple[Key | None, Item]]
"""A table's entries in the order of the file. Comments and empty lines have no key."""
_STRING_OR_COMMENT = re.compile(r""""(?:\\.|[^"\\\n])*"|'[^'\n]*'|(#.*)""")


def edit(text: str, table: str, key: str, value: str | None) -> str:
    """Set a key to a value in TOML syntax, or remove it. Raises ValueError if anything else would change."""
    text = text if text.endswith("\n") else f"{text}\n"
    try:
        document = tomlkit.parse(text)
        if document.as_string() != text:
            raise ValueError("tomlkit would reorder the tables")
        document.setdefault(table, tomlkit.table())
        # Dotted keys and subtables can spread a table over several places.
        parts = [each for name, each in document.body if name == table and isinstance(each, AbstractTable)]
        _set(max(parts, key=lambda part: (key in part, _has_header(part))), key, value)
    except TOMLKitError as error:
        raise ValueError(str(error)) from None
    edited = document.as_string()
    if Counter(_comments(text)) - Counter(_comments(edited)):
        raise ValueError("a comment would be lost")
    return edited


def edit_tables(text: str, table: str, key: str, entries: Any) -> str | None:
    """Write a list as `[[table.key]]` tables. Returns None if the key exists in another form."""
    header = f"[[{table}.{key}]]" if table else f"[[{key}]]"
    try:
        document = tomlkit.parse(text)
        old = (document.get(table, {}) if table else document).get(key)
        if old is None:
            return text + "".join(f"\n{header}\n{tomlkit.dumps(each)}" for each in entries)
        if not isinstance(old, AoT):
            return None
        if not entries:
            # tomlkit would leave a second header of the parent table.
            tables = re.compile(rf"(?m)^\s*{re.escape(header)}.*(\n(?![ \t]*\[).*)*")
            return tables.sub(lambda found: "\n".join(_comments(found[0])), text)
        for index in reversed(range(len(old))):
            if len(old) > len(entries) and old[index] not in entries:
                del old[index]
        for written, entry in zip(old, entries, strict=False):
            for name in written.keys() - entry.keys():
                del written[name]
            written.update({name: value for name, value in entry.items() if written.get(name) != value})
        old.extend(entries[len(old) :])
    except TOMLKitError as error:
        raise ValueError(str(error)) from None
    return document.as_string()


def _set(section: AbstractTable, key: str, value: str | None) -> None:
    body = section.value.body
    before = _position(body, key)
    old = None if before is None else body[before][1]
    if isinstance(old, Table):
        raise ValueError("the key is a table")
    if value is None:
        del section[key]
    else:
        section[key] = tomlkit.value(value)
    if not _has_header(section):
        return
    # Changing the body outdates tomlkit's index of keys. The document is only printed afterwards.
    if old is not None:
        comments = _comments(old.as_string() + (old.trivia.comment if value is None else ""))
        body[before:before] = [(None, tomlkit.ws(f"{old.trivia.indent}{each}\n")) for each in comments]
    elif (added := _position(body, key)) is not None:
        entry = body.pop(added)
        body.insert(_place_for(key, body[:added]), entry)


def _place_for(key: str, body: _Body) -> int:
    """Where a new key belongs: below its commented-out example, or else below the last key."""
    example = re.compile(rf"#\s?{re.escape(key)}\s*=")
    for position, (_, item) in enumerate(body, 1):
        if isinstance(item, Comment) and example.match(item.trivia.comment):
            return position
    return max((position for position, (name, _) in enumerate(body, 1) if name is not None), default=0)


def _position(body: _Body, key: str) -> int | None:
    return next((position for position, (name, _) in enumerate(body) if name == key), None)


def _has_header(section: AbstractTable) -> bool:
    return isinstance(section, Table) and not section.is_super_table()


def _comments(text: str) -> list[str]:
    return [comment for comment in _STRING_OR_COMMENT.findall(text) if comment]
