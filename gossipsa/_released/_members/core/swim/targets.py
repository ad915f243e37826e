from __future__ import annotations

from bisect import bisect


class Circle:
    def following(self, count: int) -> list[GatewayName]:
        """The next ones after us, the nearest first; fewer if there are no more."""
        start = bisect(self._order, self._own)
        count = min(count, len(self._order))
        return [self._order[(start + step) % len(self._order)][2] for step in range(count)]


class WatchList:
    def due_ns(self, name: GatewayName, *, heard_ns: int, multiplier: int = 1) -> int:
        """When the next probe of a watched member is due."""
        beat = self.beats[name]
        stretch = 1 if name in self.close else multiplier
        return max(beat.last_ns, heard_ns) + beat.interval_ns * stretch

    def __iter__(self) -> Iterator[GatewayName]:
        return iter(tuple(self.beats))
