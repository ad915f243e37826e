"""How a field of `Configuration` says which keys of the file it holds.

From these declarations follow the reading of the file, the suggestions for misspelt keys, what a reload
applies and reports, and the settings reference.
"""

import dataclasses
from collections.abc import Callable, Iterator
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import Any

from gossipsa.config_files.config_table import ConfigTable

type ReadKey = Callable[[ConfigTable, str], object]
_MS_PER_S = 1_000


@dataclass(frozen=True, slots=True)
class Key:
    """One key of the file."""

    table: str
    name: str
    read: ReadKey | None = None
    """None if the value depends on other settings. `load_configuration` then reads it."""
    _: KW_ONLY
    inner: str = ""
    """The attribute of the field that has the value, if the field holds several settings."""


@dataclass(frozen=True, slots=True)
class Table:
    """A settings class. Each of its fields is a key of the table."""

    table: str
    read: Callable[[ConfigTable], object] | None = None
    """None if the values depend on other settings. `load_configuration` then reads them."""
    _: KW_ONLY
    inner: str = ""
    chosen_by: str = ""
    """A further key, which selects the defaults, or whether there are such settings at all."""
    without: tuple[str, ...] = ()
    """The fields that are not keys."""
    repeated: bool = False
    """True for an array of tables. `read` reads one of them, and the field is a tuple."""


def holds(*settings: Key | Table, reloads: bool = False) -> dict[str, object]:
    """The metadata of a field. With `reloads`, a change needs no restart."""
    return {"settings": settings, "reloads": reloads}


def declared(owner: Any) -> Iterator[tuple[str, Key | Table]]:
    """The settings of a dataclass, each with the dotted path of the attribute that has its value."""
    for field in dataclasses.fields(owner):
        for setting in field.metadata.get("settings", ()):
            yield f"{field.name}.{setting.inner}" if setting.inner else field.name, setting


def reloadable(configuration: Any) -> dict[str, Any]:
    """The values that need no restart, by field."""
    fields = dataclasses.fields(configuration)
    return {each.name: getattr(configuration, each.name) for each in fields if each.metadata.get("reloads")}


def flag(*, default: bool) -> ReadKey:
    return lambda table, key: table.take(key, bool, default)


def path(default: Path) -> ReadKey:
    return lambda table, key: table.take_path(key, default)


def number(default: int, *, lowest: int, highest: int) -> ReadKey:
    return lambda table, key: table.take_number(key, default, lowest=lowest, highest=highest)


def milliseconds(default: int, *, lowest: int, highest: int) -> ReadKey:
    """Reads milliseconds for a field in seconds."""
    return lambda table, key: table.take_number(key, default, lowest=lowest, highest=highest) / _MS_PER_S


def endpoint(default_port: int, *, required: bool) -> ReadKey:
    return lambda table, key: (
        table.take_endpoint(key, default_port=default_port) if required or key in table else None
    )


def fields_of(kind: Callable[[], object]) -> Callable[[ConfigTable], object]:
    """Reads a settings class whose fields all have plain types and defaults."""
    return lambda table: table.take_settings(kind())
