"""Weighted rendezvous hashing, which divides shards among candidates in proportion to their weights.

A candidate of weight w scores -w / ln(u), where u is a hash of the owner, the shard and the candidate's name.
The highest score wins. Scores are independent, so when a candidate joins, leaves or changes weight, only the
shards that it wins or loses move (Schindelhauer and Schomaker, "Weighted distributed hash tables", 2005; the
formula is that of J. Resch, 2015).
"""

import hashlib
from collections.abc import Collection
from math import log

from gossipsa.core.model.shards import SHARD_COUNT
from gossipsa.identifiers import GatewayName

_DRAW_BYTES = 6
"""Small enough that a float can distinguish the highest draw from 1."""
_DRAWS_A_DIGEST = 8
_RANGE = 1 << 8 * _DRAW_BYTES


class Draws:
    """Computes and caches the candidates' hash values (draws) for the shards of one owner."""

    def __init__(self, owner: GatewayName) -> None:
        self._key = hashlib.blake2b(owner.encode(), digest_size=32, person=b"gossipsa owner").digest()
        self._logarithms: dict[GatewayName, tuple[float, ...]] = {}
        self._firsts: dict[GatewayName, float] = {}

    def scores(self, candidate: GatewayName, *, weight: float) -> list[float]:
        """Return a candidate's score for each shard. Higher is better. `weight` must be positive."""
        return [-weight / logarithm for logarithm in self.logarithms(candidate)]

    def logarithms(self, candidate: GatewayName) -> tuple[float, ...]:
        """Return ln(u) of a candidate's draw for each shard."""
        drawn = self._logarithms.get(candidate)
        if drawn is None:
            drawn = self._logarithms[candidate] = self._draw(candidate)
        return drawn

    def first(self, candidate: GatewayName) -> float:
        """Return a candidate's score for shard 0 at weight 1, which costs only one digest."""
        score = self._firsts.get(candidate)
        if score is None:
            score = self._firsts[candidate] = -1.0 / _logarithm(self._digest(candidate, 0)[:_DRAW_BYTES])
        return score

    def keep(self, candidates: Collection[GatewayName], *, firsts: Collection[GatewayName]) -> None:
        """Evict cached draws except those of `candidates`, and cached `first` scores except those of
        `firsts`.
        """
        for name in [name for name in self._logarithms if name not in candidates]:
            del self._logarithms[name]
        if len(self._firsts) > len(firsts):
            for name in [name for name in self._firsts if name not in firsts]:
                del self._firsts[name]

    def _draw(self, candidate: GatewayName) -> tuple[float, ...]:
        digests = [self._digest(candidate, block) for block in range(SHARD_COUNT // _DRAWS_A_DIGEST)]
        return tuple(
            _logarithm(digest[start : start + _DRAW_BYTES])
            for digest in digests
            for start in range(0, len(digest), _DRAW_BYTES)
        )

    def _digest(self, candidate: GatewayName, block: int) -> bytes:
        return hashlib.blake2b(
            block.to_bytes(2, "big") + candidate.encode(),
            digest_size=_DRAWS_A_DIGEST * _DRAW_BYTES,
            key=self._key,
            person=b"gossipsa place",
        ).digest()


def _logarithm(drawn: bytes) -> float:
    """Map hash bytes into the open interval (0, 1) and return the logarithm."""
    return log((int.from_bytes(drawn, "big") + 0.5) / _RANGE)
