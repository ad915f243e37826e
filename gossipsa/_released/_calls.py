"""Lets current methods accept the calls of version 0.1.0. Only importing an old path applies these."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any


def supply(owner: type, method: str, keyword: str, value: Callable[[Any], object]) -> None:
    """Make a keyword-only argument optional. `value` computes it from the instance."""
    current = getattr(owner, method)

    @functools.wraps(current)
    def call(self: object, *arguments: Any, **named: Any) -> Any:
        if keyword not in named:
            named[keyword] = value(self)
        return current(self, *arguments, **named)

    signature = inspect.signature(current)
    parameters = {**signature.parameters, keyword: signature.parameters[keyword].replace(default=...)}
    call.__signature__ = signature.replace(parameters=parameters.values())
    setattr(owner, method, call)


def accept_first_as(owner: type, method: str, keyword: str) -> None:
    """Accept a method's only argument under its former name too."""
    current = getattr(owner, method)

    @functools.wraps(current)
    def call(self: object, *arguments: Any, **named: Any) -> Any:
        if keyword in named:
            arguments = (named.pop(keyword), *arguments)
        return current(self, *arguments, **named)

    call.former_signature = inspect.Signature(
        [inspect.Parameter(name, inspect.Parameter.POSITIONAL_OR_KEYWORD) for name in ("self", keyword)]
    )
    setattr(owner, method, call)
