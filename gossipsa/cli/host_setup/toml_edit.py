"""Changes single keys of a TOML text, and keeps everything else, including comments."""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Mapping
from contextlib import suppress
from importlib.util import find_spec

from gossipsa.errors import ConfigurationError

TomlValue = str | int | list[str] | dict[str, list[str]]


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
        ConfigurationError: the text defines the table in a form that cannot be edited without loss.
    """
    expected = tomllib.loads(text)
    section = expected.get(table, {})
    if isinstance(section, dict):
        if section.get(key) == value:
            return text
        changed = {**section, key: value}
        expected[table] = {name: each for name, each in changed.items() if each is not None}
        with suppress(ValueError):
            edited = _edited(text, table, key, value)
            # The daemon reads the result with tomllib, so tomllib must confirm it.
            if {table: {}} | tomllib.loads(edited) == expected:
                return edited
    edit = f"Remove {key}" if value is None else f"Set {key} = {toml_text(value)}"
    raise ConfigurationError(
        f"cannot edit {table}.{key}, because it is not written as a plain key under [{table}]. "
        f"{edit} there yourself"
    )


def _edited(text: str, table: str, key: str, value: TomlValue | None) -> str:
    if find_spec("tomlkit") is None:
        raise ConfigurationError(
            "cannot edit a gateway's configuration without tomlkit, which the package gossipsa-client "
            "lacks. On a gateway, install the package gossipsa"
        )
    from gossipsa.cli.host_setup._toml_layout import edit  # noqa: PLC0415

    return edit(text, table, key, None if value is None else toml_text(value))
