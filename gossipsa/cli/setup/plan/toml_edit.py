"""Changes single keys of a TOML text, and keeps everything else, including comments."""

import json
import re
import tomllib
from collections.abc import Mapping
from contextlib import suppress
from importlib.util import find_spec
from typing import Any

from gossipsa.errors import ConfigurationError
lazy from gossipsa.cli.setup.plan.toml_layout import edit, edit_tables

TomlValue = str | int | list[str] | dict[str, list[str]] | list[dict[str, Any]]


def toml_text(value: TomlValue) -> str:
    """A value in TOML syntax, on one line."""
    if isinstance(value, Mapping):
        return "{ " + ", ".join(f"{toml_text(key)} = {toml_text(each)}" for key, each in value.items()) + " }"
    if isinstance(value, list):
        return f"[{', '.join(map(toml_text, value))}]"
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
    except tomllib.TOMLDecodeError, TypeError, RecursionError:
        value = written
    return table, key, value


def set_key(text: str, table: str, key: str, value: TomlValue | None) -> str:
    """Return the text with a key of a top-level table set, or removed if the value is None.

    The table "" stands for the top level, where only a list of tables can be set.

    Raises:
        ConfigurationError: the text defines the table in a form that cannot be edited without loss.
    """
    expected = tomllib.loads(text)
    section = expected.get(table, {}) if table else expected
    if isinstance(section, dict):
        if section.get(key) == value:
            return text
        section[key] = value
        if value is None:
            del section[key]
        expected = {table: section if table else {}} | expected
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
    is_tables = isinstance(value, list) and bool(value) and all(isinstance(each, dict) for each in value)
    if (is_tables or value is None) and (edited := edit_tables(text, table, key, value or [])) is not None:
        return edited
    return edit(text, table, key, None if value is None else toml_text(value))
