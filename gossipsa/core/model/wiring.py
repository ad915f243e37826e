"""Makes a forgotten connection between two components an error at startup.

Components that need each other are connected by callbacks, some of them after construction. A callback needs
a default, because programs for released versions construct single components without it. A default that
just did nothing would silently switch a rule off, so it is an `Unwired`, which `require_wired` rejects.
"""

from __future__ import annotations

import gc
from dataclasses import dataclass
from types import MethodType
from typing import Generic, TypeVar

_Result = TypeVar("_Result")


@dataclass(frozen=True, slots=True)
class Unwired(Generic[_Result]):
    """The default of the callback `name`. It returns `result` in a component that is used alone."""

    name: str
    result: _Result
    by_driver: bool = False
    """True if the daemon must connect it, although other drivers, such as the simulator, need not."""

    def __call__(self, *_: object) -> _Result:
        return self.result


def require_wired(whole: object, *, package: str, is_daemon: bool = False) -> None:
    """Raise TypeError if `whole`, or a component from `package` at any depth, still has an `Unwired`."""
    missing = set()
    seen = {id(whole)}
    pending = [whole]
    while pending:
        # Unlike `vars`, this sees slots, and does not slow down later access to the attributes.
        for each in gc.get_referents(pending.pop()):
            if id(each) in seen:
                continue
            seen.add(id(each))
            if isinstance(each, Unwired):
                if is_daemon or not each.by_driver:
                    missing.add(each.name)
            elif type(each) in (dict, list, tuple, MethodType) or str(type(each).__module__).startswith(
                package
            ):
                pending.append(each)
    if missing:
        raise TypeError(f"{type(whole).__name__} must connect these callbacks: {', '.join(sorted(missing))}")
