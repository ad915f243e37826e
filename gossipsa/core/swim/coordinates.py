"""Network coordinates, which estimate the round-trip time between gateways that never exchanged a packet.

The algorithm is Vivaldi with heights (Dabek et al., SIGCOMM 2004). A gateway is a point in a Euclidean space,
with a height that models its access link. The distance between two gateways is the distance between their
points plus both heights. Each measured round trip moves the local point a little. As in Serf, an adjustment
term covers what a Euclidean space cannot express (Lee et al., IEEE/ACM ToN 2010), and gravity towards the
origin keeps the whole mesh from drifting (Ledlie et al., NSDI 2007).

A peer may lie about its coordinate, so one measurement moves the local coordinate by a bounded step.

`CoordinateMap` stores the coordinates of other gateways. A coordinate is accepted only from its own gateway,
in an Ack that also measures the round trip. A few gateways without a known coordinate are pinged in each
protocol period until they answer, so all coordinates become known even in a mesh of many sites. Round-robin
probes then refresh them. The probe rate is constant, so coordinates are older in a larger mesh: about half an
hour with 1,000 gateways.
"""

from collections import deque
from collections.abc import Callable
from math import hypot
from typing import Self

import msgspec

from gossipsa.errors import PeerError
from gossipsa.identifiers import GatewayName
lazy from gossipsa.core.swim.targets import RandomSource

DIMENSIONS = 8
COORDINATE_BYTES = 3 * (DIMENSIONS + 2) + 2
"""Size of a coordinate on the wire."""
DISTANCE_MAX_MS = 4_000.0
"""Maximum distance of a point from the origin, including its height."""
RTT_MAX_MS = 10_000.0
"""Longest round-trip time that is accepted as a measurement."""
ERROR_MAX = 1.5
"""The initial and maximum relative error."""
ERROR_MIN = 0.01
"""The lowest relative error that a gateway may have or report."""
HEIGHT_MIN_MS = 0.01

_ERROR_GAIN = 0.25
_FORCE_GAIN = 0.25
"""The paper's c_e and c_c."""
_SURPRISE_MS = 50.0
"""Bounds the step that a false coordinate can cause. The difference between the measured and the expected
round-trip time is capped at this value times our own error, or at the measured time if that is larger."""
_GRAVITY_MS = 500.0
"""Distance from the origin at which gravity pulls by one millisecond per measurement."""
_ADJUSTMENT_SAMPLES = 20
_UNITS_PER_MS = 1_000
_ERROR_UNITS = 10_000


class CoordinateRefusedError(PeerError):
    """A coordinate or a measured round-trip time is out of range. No state was changed."""


class Coordinate(msgspec.Struct, frozen=True, kw_only=True):
    """A gateway's network coordinate. The wire format is fixed-point, so it cannot hold infinity or NaN."""

    position_ms: tuple[float, ...]
    """`DIMENSIONS` numbers."""
    height_ms: float
    """At least `HEIGHT_MIN_MS`."""
    adjustment_ms: float
    """Added to each distance, may be negative."""
    error: float
    """Relative error of the estimates made with it: `ERROR_MIN` to `ERROR_MAX`."""

    def raw_distance_ms(self, other: Self) -> float:
        """Return the estimated round-trip time without the adjustment terms."""
        return _length(_difference(self.position_ms, other.position_ms)) + self.height_ms + other.height_ms

    def distance_ms(self, other: Self) -> float:
        """Return the estimated round-trip time, which is always positive."""
        raw_ms = self.raw_distance_ms(other)
        adjusted_ms = raw_ms + self.adjustment_ms + other.adjustment_ms
        return adjusted_ms if adjusted_ms > 0 else raw_ms

    def encode(self) -> bytes:
        """Encode position, height and adjustment as 24-bit microseconds, and the error in 1/10000."""
        numbers = (*self.position_ms, self.height_ms, self.adjustment_ms)
        return b"".join(
            round(number * _UNITS_PER_MS).to_bytes(3, "big", signed=True) for number in numbers
        ) + round(self.error * _ERROR_UNITS).to_bytes(2, "big")


def decode_coordinate(data: bytes) -> Coordinate:
    """Decode and validate a coordinate received from a gateway.

    Raises:
        CoordinateRefusedError: the length is wrong or a value is out of range.
    """
    if len(data) != COORDINATE_BYTES:
        raise CoordinateRefusedError(f"a coordinate must have {COORDINATE_BYTES} bytes, not {len(data)}")
    *position_ms, height_ms, adjustment_ms = (
        int.from_bytes(data[offset : offset + 3], "big", signed=True) / _UNITS_PER_MS
        for offset in range(0, COORDINATE_BYTES - 2, 3)
    )
    error = int.from_bytes(data[-2:], "big") / _ERROR_UNITS
    if not ERROR_MIN <= error <= ERROR_MAX:
        raise CoordinateRefusedError(f"the coordinate's error estimate {error} is out of range")
    if height_ms < HEIGHT_MIN_MS or abs(adjustment_ms) > DISTANCE_MAX_MS:
        raise CoordinateRefusedError(
            f"the coordinate's height ({height_ms} ms) or adjustment ({adjustment_ms} ms) is out of range"
        )
    if _length(position_ms) + height_ms > DISTANCE_MAX_MS:
        raise CoordinateRefusedError("the coordinate is implausibly far away")
    return Coordinate(
        position_ms=tuple(position_ms), height_ms=height_ms, adjustment_ms=adjustment_ms, error=error
    )


class Vivaldi:
    """Maintains the local coordinate from measured round trips.

    Args:
        random: chooses the direction in which to move away from a gateway at the same point.
    """

    def __init__(self, random: RandomSource) -> None:
        self._random = random
        self._residuals_ms: deque[float] = deque(maxlen=_ADJUSTMENT_SAMPLES)
        self.coordinate = _origin()

    def observe(self, other: Coordinate, rtt_ms: float) -> None:
        """Update the local coordinate with a round trip to the gateway at `other`.

        Raises:
            CoordinateRefusedError: the round-trip time is negative, not finite, or above RTT_MAX_MS.
        """
        if not 0 <= rtt_ms <= RTT_MAX_MS:
            raise CoordinateRefusedError(f"a round-trip time of {rtt_ms} ms is out of range")
        rtt_ms = max(rtt_ms, HEIGHT_MIN_MS)
        self._pull(other, rtt_ms)
        self._adjust(other, rtt_ms)

    def _pull(self, other: Coordinate, rtt_ms: float) -> None:
        own = self.coordinate
        surprise_ms = rtt_ms - own.distance_ms(other)
        bound_ms = max(rtt_ms, _SURPRISE_MS * own.error)
        surprise_ms = max(-bound_ms, min(surprise_ms, bound_ms))
        # The gateway with the lower error moves less.
        weight = own.error / (own.error + other.error)
        gain = _ERROR_GAIN * weight
        error = own.error + gain * (min(abs(surprise_ms) / rtt_ms, ERROR_MAX) - own.error)
        position_ms, height_ms = self._moved(other, _FORCE_GAIN * weight * surprise_ms)
        self.coordinate = _kept_in_bounds(
            position_ms, height_ms, own.adjustment_ms, max(ERROR_MIN, min(error, ERROR_MAX))
        )

    def _moved(self, other: Coordinate, step_ms: float) -> tuple[tuple[float, ...], float]:
        """Return our position and height after a step away from `other` (towards it, if negative)."""
        own = self.coordinate
        apart = _difference(own.position_ms, other.position_ms)
        apart_ms = _length(apart)
        if apart_ms < HEIGHT_MIN_MS:
            # The points coincide: move in a random direction and leave the height unchanged.
            apart = self._direction()
            apart_ms = heights_ms = 0.0
            whole_ms = _length(apart)
        else:
            heights_ms = own.height_ms + other.height_ms
            whole_ms = apart_ms + heights_ms
        # The unit vector of the paper's section 5.4: position and height share the step, which keeps it
        # bounded for any height of the peer.
        position_ms = tuple(
            at + step_ms * part / whole_ms for at, part in zip(own.position_ms, apart, strict=True)
        )
        distance_ms = _length(position_ms)
        if distance_ms > 0:
            gravity_ms = min(distance_ms, (distance_ms / _GRAVITY_MS) ** 2)
            position_ms = tuple(at * (1 - gravity_ms / distance_ms) for at in position_ms)
        return position_ms, max(HEIGHT_MIN_MS, own.height_ms + step_ms * heights_ms / whole_ms)

    def _adjust(self, other: Coordinate, rtt_ms: float) -> None:
        residual_ms = rtt_ms - self.coordinate.raw_distance_ms(other)
        self._residuals_ms.append(max(-rtt_ms, min(residual_ms, rtt_ms)))
        # Both gateways add their adjustment, so each covers half of the residual.
        adjustment_ms = sum(self._residuals_ms) / (2 * _ADJUSTMENT_SAMPLES)
        self.coordinate = msgspec.structs.replace(self.coordinate, adjustment_ms=adjustment_ms)

    def _direction(self) -> tuple[float, ...]:
        while True:
            direction = tuple(self._random.random() - 0.5 for _ in range(DIMENSIONS))
            if _length(direction) > 0.01:
                return direction


def _origin() -> Coordinate:
    return Coordinate(
        position_ms=(0.0,) * DIMENSIONS, height_ms=HEIGHT_MIN_MS, adjustment_ms=0.0, error=ERROR_MAX
    )


def _kept_in_bounds(
    position_ms: tuple[float, ...], height_ms: float, adjustment_ms: float, error: float
) -> Coordinate:
    """Build a coordinate, or reset to the origin with maximum error if it is beyond DISTANCE_MAX_MS."""
    if _length(position_ms) + height_ms > DISTANCE_MAX_MS:
        return _origin()
    return Coordinate(position_ms=position_ms, height_ms=height_ms, adjustment_ms=adjustment_ms, error=error)


def _difference(one: tuple[float, ...], other: tuple[float, ...]) -> tuple[float, ...]:
    return tuple(here - there for here, there in zip(one, other, strict=True))


def _length(vector: tuple[float, ...] | list[float]) -> float:
    return hypot(*vector)


_FILTERED_SAMPLES = 3
_NS_PER_MS = 1_000_000


class _Place(msgspec.Struct):
    coordinate: Coordinate
    rtts_ms: tuple[float, ...]
    """The most recent measurements."""


class CoordinateMap:
    """The local coordinate and those of up to `members_max` gateways, evicting the least recently updated."""

    def __init__(self, random: RandomSource, *, members_max: int) -> None:
        self._members_max = members_max
        self._vivaldi = Vivaldi(random)
        self._places: dict[GatewayName, _Place] = {}
        """Ordered from least to most recently updated."""
        self._wanted: dict[GatewayName, None] = {}

    @property
    def own(self) -> Coordinate:
        return self._vivaldi.coordinate

    def get(self, name: GatewayName) -> Coordinate | None:
        """Return the coordinate that this gateway last reported."""
        place = self._places.get(name)
        return None if place is None else place.coordinate

    def hear(self, name: GatewayName, encoded: bytes, *, rtt_ns: int) -> None:
        """Record a gateway's coordinate from an Ack that took `rtt_ns`, and update our own.

        Raises:
            CoordinateRefusedError: the coordinate or time is invalid. No state was changed.
        """
        coordinate = decode_coordinate(encoded)
        known = self._places.get(name)
        rtts_ms = (*(known.rtts_ms if known else ()), rtt_ns / _NS_PER_MS)[-_FILTERED_SAMPLES:]
        # Use the median, so that a single delayed packet does not count (Ledlie et al., NSDI 2007).
        self._vivaldi.observe(coordinate, sorted(rtts_ms)[(len(rtts_ms) - 1) // 2])
        self._places.pop(name, None)
        self._places[name] = _Place(coordinate, rtts_ms)
        self._wanted.pop(name, None)
        if len(self._places) > self._members_max:
            del self._places[next(iter(self._places))]

    def want(self, name: GatewayName) -> None:
        """Queue a member to be asked for its coordinate, unless that is already known."""
        if name not in self._places:
            self._wanted[name] = None

    def take_wanted(self, count: int, useful: Callable[[GatewayName], bool]) -> list[GatewayName]:
        """Return the next `count` members to ask for their coordinates, in round-robin order."""
        taken: list[GatewayName] = []
        for _ in range(len(self._wanted)):
            if len(taken) == count:
                break
            name = next(iter(self._wanted))
            del self._wanted[name]
            if useful(name):
                # Keep the member queued until it answers.
                self._wanted[name] = None
                taken.append(name)
        return taken
