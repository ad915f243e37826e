"""Interning saves memory: 100,000 records refer to the same few gateways, epochs and lanes."""

from collections.abc import Hashable


class Interned[V: Hashable]:
    """A bounded table of immutable values.

    Args:
        values_max: the table is cleared when it would exceed this size. Objects in use are unaffected.
    """

    def __init__(self, values_max: int) -> None:
        self._values: dict[V, V] = {}
        self._values_max = values_max

    def one(self, value: V) -> V:
        """Return the shared object that is equal to `value`."""
        known = self._values.get(value)
        if known is None:
            if len(self._values) >= self._values_max:
                self._values.clear()
            known = self._values[value] = value
        return known

    def __len__(self) -> int:
        return len(self._values)
