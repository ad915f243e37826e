from __future__ import annotations


class Draws:
    def score(self, candidate: GatewayName, shard: int, *, weight: float) -> float:
        """The higher, the better; `weight` is above 0."""
        return -weight / self.logarithms(candidate)[shard]
