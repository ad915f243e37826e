"""Every setting in the reference is accepted, and its errors use the names and units of the file."""

import re
from pathlib import Path

import pytest

from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.settings.config_keys import KEYS
from gossipsa.errors import ConfigurationError

SMALLEST = {"gateway": {"listen": '"192.0.2.10:7946"'}, "ike": {"addresses": '["192.0.2.10"]'}}
VALUES = ("-1", "0", "3000", "999999999999", "[-1]")
"""Each is out of range or of the wrong type for many settings, or breaks a rule between two of them."""


@pytest.mark.parametrize("table", KEYS)
def test_errors_name_settings_as_they_are_typed(tmp_path: Path, table: str) -> None:
    file = tmp_path / "gossipsa.toml"
    wrong = []
    for key in KEYS[table]:
        for value in VALUES:
            tables = SMALLEST | {table: SMALLEST.get(table, {}) | {key: value}}
            lines = (f"{name}.{each} = {text}\n" for name in tables for each, text in tables[name].items())
            command = "" if key == "command" else 'command = ["/bin/true"]\n'
            file.write_text(re.sub(r"(?m)^notify\.", f"[[notify]]\n{command}", "".join(lines)))
            try:
                load_configuration(file)
            except ConfigurationError as error:
                message = str(error).removeprefix(f"{file}: ")
                is_internal = re.search(rf"_n?s\b|{table}: {table}|not a known", message)
                if is_internal or key not in message or not message.startswith(f"{table}."):
                    wrong.append(f"{key} = {value}: {message}")
    assert wrong == []
