"""Reduces a set of networks to a bounded number of prefixes that cover it."""

from collections.abc import Iterable
from itertools import pairwise

from gossipsa.backends.kernel.prefix import Prefix

SHORTEST_LENGTH = {32: 8, 128: 16}
"""By address width. A shorter prefix is not treated as a client network: it would cover the internet."""


def widen(prefix: Prefix, length: int) -> Prefix:
    """Return the prefix of at most this length that contains the given one."""
    dropped = max(prefix.length - length, 0)
    return Prefix(prefix.width, prefix.length - dropped, prefix.leading >> dropped)


def cover(prefixes: Iterable[Prefix], *, at_most: int) -> frozenset[Prefix]:
    """Return up to `at_most` prefixes per address family that contain the given ones.

    The result is exact if it fits. Otherwise the closest neighbours are merged first, so it contains
    addresses that were not given. Networks that cannot be merged into SHORTEST_LENGTH are left out once the
    limit is reached.
    """
    given = set(prefixes)
    covering: list[Prefix] = []
    for width, shortest in SHORTEST_LENGTH.items():
        merged = _exact(each for each in given if each.width == width and each.length >= shortest)
        while len(merged) > at_most:
            joints = sorted((_joint(*pair) for pair in pairwise(merged)), key=lambda each: -each.length)
            closest = [each for each in joints[: len(merged) - at_most] if each.length >= shortest]
            if not closest:
                break
            merged = _exact((*merged, *closest))
        covering += merged[:at_most]
    return frozenset(covering)


def _exact(prefixes: Iterable[Prefix]) -> list[Prefix]:
    """Return the fewest prefixes with exactly the same addresses, in ascending order."""
    merged: list[Prefix] = []
    for prefix in sorted(prefixes, key=lambda each: (each.leading << each.width - each.length, each.length)):
        if merged and merged[-1].holds(prefix):
            continue
        merged.append(prefix)
        while len(merged) > 1 and _are_halves(merged[-2], merged[-1]):
            merged[-2:] = [_joint(merged[-2], merged[-1])]
    return merged


def _are_halves(first: Prefix, second: Prefix) -> bool:
    return (
        first.length == second.length > SHORTEST_LENGTH[first.width] and first.leading ^ second.leading == 1
    )


def _joint(first: Prefix, second: Prefix) -> Prefix:
    length = min(first.length, second.length)
    differing = widen(first, length).leading ^ widen(second, length).leading
    return widen(first, length - differing.bit_length())
