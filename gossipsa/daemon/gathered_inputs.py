"""Bundles the inputs from one batch into a single item for the run loop's channel.

Sent separately, each input would cost a scheduler round, so a thousand clients would take a thousand rounds.
"""

from collections.abc import Sequence

from gossipsa.core.model.inputs import Input

_AT_ONCE_MAX = 64
"""A larger bundle would keep the core busy for too long."""


class GatheredInputs(Input, frozen=True):
    """Several inputs, in order."""

    inputs: tuple[Input, ...]


def gather(inputs: Sequence[Input]) -> tuple[Input, ...]:
    """Pack inputs into as few bundles as possible. A single input is returned unwrapped."""
    if len(inputs) <= 1:
        return tuple(inputs)
    return tuple(
        GatheredInputs(inputs=tuple(inputs[start : start + _AT_ONCE_MAX]))
        for start in range(0, len(inputs), _AT_ONCE_MAX)
    )
