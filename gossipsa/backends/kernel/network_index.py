"""An index for overlap queries over many networks, most of which are single hosts."""

from collections.abc import Hashable

from gossipsa.backends.kernel.prefix import Prefix


class NetworkIndex[Thing: Hashable]:
    """Maps networks to values. A value may be stored under several networks."""

    def __init__(self) -> None:
        self._things: dict[tuple[int, int], dict[int, dict[Thing, None]]] = {}
        """Keyed by address width and prefix length, then by the prefix's leading bits."""

    def add(self, network: Prefix, thing: Thing) -> None:
        alike = self._things.setdefault((network.width, network.length), {})
        alike.setdefault(network.leading, {})[thing] = None

    def remove(self, network: Prefix, thing: Thing) -> None:
        """Remove a value from a network, if it is present."""
        alike = self._things.get((network.width, network.length), {})
        things = alike.get(network.leading)
        if things is None:
            return
        things.pop(thing, None)
        if not things:
            del alike[network.leading]
            if not alike:
                del self._things[network.width, network.length]

    def values(self) -> set[Thing]:
        """Return the values of all networks."""
        return {thing for alike in self._things.values() for things in alike.values() for thing in things}

    def overlapping(self, network: Prefix) -> list[Thing]:
        """Return the values of all networks that contain this network or are contained in it."""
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
