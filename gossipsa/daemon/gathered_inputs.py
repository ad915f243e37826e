"""Inputs that came of one batch, passed to the core's loop as one.

Else each of them waits for a turn of its own among all tasks, and a thousand clients for a thousand turns.
"""

from __future__ import annotations

from collections.abc import Sequence

from gossipsa.core.model.inputs import Input

_AT_ONCE_MAX = 64
"""More of them would keep the core busy for too long."""


class GatheredInputs(Input, frozen=True):
    """Several inputs, in their order."""

    inputs: tuple[Input, ...]


def gather(inputs: Sequence[Input]) -> tuple[Input, ...]:
    """The same as few inputs, if there are several."""
    if len(inputs) <= 1:
        return tuple(inputs)
    return tuple(
        GatheredInputs(inputs=tuple(inputs[start : start + _AT_ONCE_MAX]))
        for start in range(0, len(inputs), _AT_ONCE_MAX)
    )
