"""Compares real JSON output with what docs/reference/json.md says about it."""

import json
from collections.abc import Sequence
from typing import Any

import msgspec

from tools.reference.json_outputs import OUTPUTS


def assert_has_shape(value: Any, shape: Any) -> None:
    """The value has exactly the fields of the shape, with their types, at every depth."""
    assert json.loads(msgspec.json.encode(msgspec.convert(value, shape))) == value


def assert_documented(command: Sequence[str], printed: str) -> None:
    """The output of a command with `--json` is as the reference describes it."""
    name = max((name for name in OUTPUTS if set(name.split()) <= set(command)), key=len)
    output = OUTPUTS[name]
    assert printed, f"{name} printed nothing"
    for text in printed.splitlines() if "line" in output.text else [printed]:
        value = json.loads(text)
        if output.extra is not None:
            assert_has_shape({key: value.pop(key) for key in output.extra.__struct_fields__}, output.extra)
        for key in output.without:
            assert key not in value
            value[key] = 0.0
        assert_has_shape(value, output.shape)
