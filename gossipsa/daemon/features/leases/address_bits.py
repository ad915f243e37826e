"""Keeps the bits of a changing set of addresses, so that a round converts only those that came or went."""

from collections.abc import Callable, KeysView

from gossipsa.daemon.features.leases.ledger import Bits, Range, bits_of

_RANGES_MAX = 256
"""Other gateways may ask about any range."""


class AddressBits:
    """Args:
    packed: returns the addresses.
    """

    def __init__(self, packed: Callable[[], KeysView[bytes]]) -> None:
        self._packed = packed
        self._known: set[bytes] = set()
        self._bits: dict[Range, Bits] = {}

    def within(self, pool: Range) -> Bits:
        if (packed := self._packed()) != self._known:
            changed = self._known.symmetric_difference(packed)
            self._known ^= changed
            self._bits = {each: bits ^ bits_of(each.offsets(changed)) for each, bits in self._bits.items()}
        if pool not in self._bits:
            if len(self._bits) >= _RANGES_MAX:
                del self._bits[next(iter(self._bits))]
            self._bits[pool] = bits_of(pool.offsets(self._known))
        return self._bits[pool]
