"""Finds what overlaps a network among very many, most of them single hosts."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Generic, TypeVar

from gossipsa.kernel.prefix import Prefix

Thing = TypeVar("Thing", bound=Hashable)


class NetworkIndex(Generic[Thing]):
    """Things by network. The same thing may stand under several."""

    def __init__(self) -> None:
        self._things: dict[tuple[int, int], dict[int, dict[Thing, None]]] = {}
        """By width and length of the prefix, then by its bits."""

    def add(self, network: Prefix, thing: Thing) -> None:
        alike = self._things.setdefault((network.width, network.length), {})
        alike.setdefault(network.leading, {})[thing] = None

    def remove(self, network: Prefix, thing: Thing) -> None:
        """Nothing happens if it is not there."""
        alike = self._things.get((network.width, network.length), {})
        things = alike.get(network.leading)
        if things is None:
            return
        things.pop(thing, None)
        if not things:
            del alike[network.leading]
            if not alike:
                del self._things[network.width, network.length]

    def overlapping(self, network: Prefix) -> list[Thing]:
        """What stands under networks that hold this one or are held by it."""
        found: list[Thing] = []
        for (width, length), alike in self._things.items():
            if width != network.width:
                continue
            if length <= network.length:
                found += alike.get(network.leading >> network.length - length, ())
                continue
            for leading, things in alike.items():
                if leading >> length - network.length == network.leading:
                    found += things
        return found
