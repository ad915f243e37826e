"""`cover` for tens of thousands of networks, quick enough to precede a failover."""

from collections import defaultdict
from collections.abc import Iterable, Mapping

from gossipsa.backends.guards.cover import SHORTEST_LENGTH, cover
from gossipsa.backends.kernel.prefix import Prefix


def quick_cover(prefixes: Iterable[Prefix], *, width: int, at_most: int) -> frozenset[Prefix]:
    """Like `cover`, for one address width. While there are far too many prefixes, the longest are widened."""
    by_length: defaultdict[int, set[int]] = defaultdict(set)
    for prefix in prefixes:
        by_length[prefix.length].add(prefix.leading)
    shortest = SHORTEST_LENGTH[width]
    while True:
        _join_halves(by_length, shortest)
        longest = max((length for length, each in by_length.items() if each), default=0)
        if longest <= shortest or sum(map(len, by_length.values())) <= 2 * at_most:
            return cover(_prefixes(by_length, width), at_most=at_most)
        step = min(width // 32, longest - shortest)
        by_length[longest - step].update([leading >> step for leading in by_length.pop(longest)])


def _join_halves(by_length: defaultdict[int, set[int]], shortest: int) -> None:
    for length in range(max(by_length, default=0), shortest, -1):
        alike = by_length[length]
        halves = [leading for leading in alike if leading ^ 1 in alike]
        alike.difference_update(halves)
        by_length[length - 1].update([leading >> 1 for leading in halves])


def _prefixes(by_length: Mapping[int, set[int]], width: int) -> list[Prefix]:
    return [Prefix(width, length, leading) for length, alike in by_length.items() for leading in alike]
