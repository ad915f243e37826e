"""The number of clients installed in one batch.

The first batch is small, so that its clients are redirected while the others are still being installed. Later
batches grow, because each batch has a fixed cost.
"""

from __future__ import annotations

FIRST = 4
MOST = 64


class BatchSize:
    """A batch size that doubles from `FIRST` up to `MOST`."""

    def __init__(self) -> None:
        self._next = FIRST

    def take(self) -> int:
        """The size of the next batch."""
        size = self._next
        self._next = min(2 * size, MOST)
        return size

    def begin_anew(self) -> None:
        """Reset to the first size, once no clients are waiting."""
        self._next = FIRST
