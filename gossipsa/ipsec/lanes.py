"""Lanes: ranges of a key's ESP sequence numbers, each reserved for one instance, so none is used twice.

Numbers below 2^30 belong to the instance that negotiated the key, its creator. The numbers from 2^30 to 2^31
are divided into blocks of 2^20, and block b belongs to lane b mod 64. The holder of a lane owns all its
blocks above a floor. Only the holder can give a lane away, so uniqueness needs no clock, quorum or consensus.

A lane changes hands in two ways. A grant travels beside a record and may be repeated, so an instance accepts
each lane only once (rule R2). A share is accepted at most once and states its floor, so it may bring a lane
back, or pass on a used one (rule R11).

Receivers accept a forward jump of up to 2^31, with or without ESN (Linux, xfrm_replay_advance_esn). Lanes
never use the high half of an ESN.
"""

from functools import lru_cache

import msgspec
from msgspec.structs import replace

LANE_COUNT = 64
LANE_PACKETS = 1 << 20
SHARED_FIRST = 1 << 30
"""The first sequence number that belongs to a lane."""
SHARED_END = 1 << 31
CREATOR_REKEY = 1 << 29
"""The sequence number at which the creator requests a rekey."""
ALL_LANES = (1 << LANE_COUNT) - 1
GRANT_LANES_MAX = 8
_SPARE_RANGE_LANES = 4

ROUND_PACKETS = LANE_PACKETS * LANE_COUNT
"""The distance between two blocks of the same lane."""
_ROUNDS = (SHARED_END - SHARED_FIRST) // ROUND_PACKETS


class NumberRange(msgspec.Struct, frozen=True, gc=False):
    """The sequence numbers from `first` to `last`, inclusive."""

    first: int
    last: int


class LaneBook(msgspec.Struct, frozen=True, gc=False):
    """The lanes of one key that one instance may still use. In each set, bit i stands for lane i.

    The book is immutable: operations return a new one.
    """

    held: int = 0
    """The lanes that it created or was granted, and may grant."""
    seen: int = 0
    """Every lane that was ever granted to this instance. None of them is accepted a second time."""
    spare: int = 0
    """Lanes that were shared with it or outlasted a record. A grant has no floor, so they are not granted."""
    floor: int = 0
    """Numbers up to this one may have been sent in its lanes."""
    reserved: int = 0
    """The end of the highest range that it has chosen. Its kernel sends nothing higher."""
    is_shared: bool = False
    """True once a share of this key has arrived."""

    @property
    def lanes(self) -> int:
        """All lanes that this instance may use."""
        return self.held | self.spare

    @property
    def floor_for_others(self) -> int:
        """The floor for the next holder of any of these lanes."""
        return max(self.floor, self.reserved)

    @classmethod
    def of_creator(cls) -> LaneBook:
        return cls(held=ALL_LANES, seen=ALL_LANES)

    def accept(self, lanes: int) -> LaneBook:
        """Add the granted lanes, ignoring any that this instance was granted before."""
        fresh = lanes & ALL_LANES & ~self.seen
        return replace(self, held=self.held | fresh, seen=self.seen | fresh)

    @lru_cache(maxsize=256)  # noqa: B019 - a value, and most keys have one of a few.
    def give(self, *, keep: int = 0) -> tuple[LaneBook, int]:
        """Give lanes away permanently: at most eight, at most a quarter of those held, adjacent if possible.

        Args:
            keep: lanes that must not be given away, because some of their numbers may have been used.

        Returns:
            The new book, and the set of lanes given, which is 0 if there are too few to give any.
        """
        given = _highest(self.held & ~keep, min(GRANT_LANES_MAX, self.held.bit_count() // 4))
        return self.without(given), given

    def share(self, count: int) -> tuple[LaneBook, int]:
        """Give away at most `count` lanes, for use above `floor_for_others`. Returns the same as `give`."""
        given = _highest(self.lanes, count)
        return self.without(given), given

    def receive(self, lanes: int, *, floor: int) -> LaneBook:
        """Add shared lanes. The caller must not pass one share twice."""
        book = replace(self, spare=self.spare | lanes & ALL_LANES, is_shared=True)
        return book.above(floor) if lanes else book

    def above(self, floor: int) -> LaneBook:
        """Give up all numbers up to `floor`."""
        return replace(self, floor=floor) if floor > self.floor else self

    def reserve(self, numbers: NumberRange) -> LaneBook:
        """Note that this instance's kernel may be given a range."""
        return replace(self, reserved=max(self.reserved, numbers.last))

    def set_aside(self, lanes: int = ALL_LANES) -> LaneBook:
        """Give up every range chosen so far, and turn these lanes into spare ones."""
        spare = self.spare | self.held & lanes
        return replace(self, held=self.held & ~lanes, spare=spare, floor=self.floor_for_others)

    def without(self, lanes: int) -> LaneBook:
        """Give up some lanes permanently."""
        return replace(self, held=self.held & ~lanes, spare=self.spare & ~lanes)

    def burn(self) -> LaneBook:
        """Give up all lanes permanently."""
        return LaneBook(held=0, seen=self.seen)

    def first_range(self, above: int) -> NumberRange | None:
        """Return the lowest range of numbers above `above` that this instance may use, or None.

        The range is contiguous and starts at a block boundary. It covers at most half of the lanes held (but
        at least one), so that the others can be granted to replicas.
        """
        block = self._first_block(max(above, self.floor))
        if block is None:
            return None
        held = self.lanes >> block % LANE_COUNT
        adjacent = (held ^ held + 1).bit_length() - 1
        # The next owner starts above the whole range, so long ranges would allow fewer moves.
        wanted = max(1, self.held.bit_count() // 2, min(_SPARE_RANGE_LANES, self.lanes.bit_count() // 2))
        end = block + min(adjacent, wanted)
        return NumberRange(SHARED_FIRST + block * LANE_PACKETS, SHARED_FIRST + end * LANE_PACKETS - 1)

    def _first_block(self, above: int) -> int | None:
        lowest = max(0, -(-(above + 1 - SHARED_FIRST) // LANE_PACKETS))
        lane = lowest % LANE_COUNT
        ahead = (self.lanes | self.lanes << LANE_COUNT) >> lane
        block = lowest + (ahead & -ahead).bit_length() - 1
        return block if ahead and block < _ROUNDS * LANE_COUNT else None


@lru_cache(maxsize=256)
def _highest(lanes: int, count: int) -> int:
    """Return at most `count` lanes to give away: the highest, since a holder uses its lowest first."""
    rest = lanes
    for _ in range(min(count, lanes.bit_count())):
        rest ^= 1 << rest.bit_length() - 1
    return lanes ^ rest


def lane_of(number: int) -> int | None:
    """Return the lane of a sequence number, or None if it is outside the range divided into lanes."""
    if not SHARED_FIRST <= number < SHARED_END:
        return None
    return (number - SHARED_FIRST) // LANE_PACKETS % LANE_COUNT


def lanes_of(numbers: NumberRange) -> int:
    """The set of lanes that a range touches."""
    first = (numbers.first - SHARED_FIRST) // LANE_PACKETS
    last = (numbers.last - SHARED_FIRST) // LANE_PACKETS
    lanes = 0
    for block in range(first, last + 1):
        lanes |= 1 << block % LANE_COUNT
    return lanes
