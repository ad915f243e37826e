"""Prints the parameters of the Python names on a python.md, for the gossipsa in the working directory.

    python -P .../tests/releases/interface.py PAGE

It runs as a process of its own, because two releases cannot be imported under one package name. The output
is JSON, and maps each name that exists to its parameters, or to null if it has none.
"""

import enum
import importlib
import inspect
import json
import re
import sys
from contextlib import suppress
from functools import reduce
from pathlib import Path

sys.path.insert(0, "")

_VARIADIC = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)


def interface(page):
    for section in page.split("\n### `")[1:]:
        module = section.partition("`")[0]
        for name in re.findall(r"(?m)^\| `([\w.]+)", section):
            with suppress(ImportError, AttributeError):
                value = reduce(getattr, name.split("."), importlib.import_module(module))
                yield f"{module}:{name}", _parameters(value)
                if isinstance(value, enum.EnumType):
                    yield from ((f"{module}:{name}.{member.name}", None) for member in value)


def _parameters(value):
    """Each with its name, its kind, and whether a caller must pass it."""
    if isinstance(value, enum.EnumType):
        return None
    try:
        parameters = inspect.signature(value).parameters.values()
    except TypeError, ValueError:
        return None
    return [(it.name, it.kind.name, it.default is it.empty and it.kind not in _VARIADIC) for it in parameters]


if __name__ == "__main__":
    json.dump(dict(interface(Path(sys.argv[1]).read_text())), sys.stdout)
