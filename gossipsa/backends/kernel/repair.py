"""The result of comparing one kind of kernel object with what the host should have."""

from collections.abc import Awaitable, Callable
from typing import NamedTuple


class Repaired(NamedTuple):
    """What one attempt at a repair has achieved."""

    restored: int = 0
    """How many objects were missing and are back."""
    problem: str = ""
    """Why an object is still missing; empty if none is."""


Repair = Callable[[], Awaitable[Repaired]]
"""Looks at the host and puts back what is missing. Raises GossipsaError."""
