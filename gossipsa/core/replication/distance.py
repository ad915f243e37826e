"""Distances to other gateways, rounded and with hysteresis so that RTT jitter does not move records."""

from collections.abc import Collection

from gossipsa.identifiers import GatewayName

NEAREST_NS = 4_000_000
"""Shorter round-trip times count as equal, because a busy host takes this long to answer."""
_EXPONENT_MAX = 20


class Distances:
    """Round-trip times rounded up to NEAREST_NS times a power of two.

    A gateway changes bucket only when its round-trip time is outside the bucket by `hysteresis_percent`.
    """

    def __init__(self, *, hysteresis_percent: int) -> None:
        self._hysteresis_percent = hysteresis_percent
        self._exponents: dict[GatewayName, int] = {}

    def distance_ns(self, name: GatewayName, round_trip_ns: int) -> int:
        """Return a gateway's rounded distance, given its current round-trip time."""
        exponent = self._exponents.get(name)
        if exponent is None or not self._is_near(exponent, round_trip_ns):
            exponent = self._exponents[name] = _exponent_of(round_trip_ns)
        return NEAREST_NS << exponent

    def keep(self, names: Collection[GatewayName]) -> None:
        """Forget all gateways except `names`."""
        for name in [name for name in self._exponents if name not in names]:
            del self._exponents[name]

    def _is_near(self, exponent: int, round_trip_ns: int) -> bool:
        top_ns = NEAREST_NS << exponent
        bottom_ns = top_ns // 2 if exponent else 0
        margin = self._hysteresis_percent
        is_above = round_trip_ns * 100 >= bottom_ns * (100 - margin)
        is_below = round_trip_ns * 100 <= top_ns * (100 + margin) or exponent == _EXPONENT_MAX
        return is_above and is_below


def _exponent_of(round_trip_ns: int) -> int:
    return min(((max(round_trip_ns, 1) - 1) // NEAREST_NS).bit_length(), _EXPONENT_MAX)
