from __future__ import annotations

from bisect import bisect


class Circle:
    def following(self, count: int) -> list[GatewayName]:
        """The next ones after us, the nearest first; fewer if there are no more."""
        start = bisect(self._order, self._own)
        count = min(count, len(self._order))
        return [self._order[(start + step) % len(self._order)][2] for step in range(count)]
