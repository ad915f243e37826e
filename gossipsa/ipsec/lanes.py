"""Lanes: ranges of a key's ESP sequence numbers, each reserved for one instance, so none is used twice.

Numbers below 2^30 belong to the instance that negotiated the key, its creator. The numbers from 2^30 to 2^31
are divided into blocks of 2^20, and block b belongs to lane b mod 64. The holder of a lane owns all its
blocks. Only the holder can give a lane away, and it never gets the lane back, so uniqueness needs no clock,
quorum or consensus.

Receivers accept a forward jump of up to 2^31, with or without ESN (Linux, xfrm_replay_advance_esn). Lanes
never use the high half of an ESN.
"""

from __future__ import annotations

from functools import lru_cache

import msgspec

LANE_COUNT = 64
LANE_PACKETS = 1 << 20
SHARED_FIRST = 1 << 30
"""The first sequence number that belongs to a lane."""
SHARED_END = 1 << 31
CREATOR_REKEY = 1 << 29
"""The sequence number at which the creator requests a rekey."""
ALL_LANES = (1 << LANE_COUNT) - 1
GRANT_LANES_MAX = 8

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
    seen: int = 0
    """Every lane that was ever granted to this instance. None of them is accepted a second time."""

    @classmethod
    def of_creator(cls) -> LaneBook:
        return cls(held=ALL_LANES, seen=ALL_LANES)

    def accept(self, lanes: int) -> LaneBook:
        """Add the granted lanes, ignoring any that this instance was granted before."""
        fresh = lanes & ALL_LANES & ~self.seen
        return LaneBook(held=self.held | fresh, seen=self.seen | fresh)

    @lru_cache(maxsize=256)  # noqa: B019 - a value, and most keys have one of a few.
    def give(self, *, keep: int = 0) -> tuple[LaneBook, int]:
        """Give lanes away permanently: at most eight, at most a quarter of those held, adjacent if possible.

        Args:
            keep: lanes that must not be given away, because some of their numbers may have been used.

        Returns:
            The new book, and the set of lanes given, which is 0 if there are too few to give any.
        """
        available = self.held & ~keep
        given = 0
        # Give the highest lanes, because a new owner uses its own from the lowest upward.
        for _ in range(min(GRANT_LANES_MAX, self.held.bit_count() // 4, available.bit_count())):
            highest = 1 << available.bit_length() - 1
            given |= highest
            available ^= highest
        return LaneBook(held=self.held & ~given, seen=self.seen), given

    def without(self, lanes: int) -> LaneBook:
        """Give up some lanes permanently."""
        return LaneBook(held=self.held & ~lanes, seen=self.seen)

    def burn(self) -> LaneBook:
        """Give up all lanes, because the record was dropped or superseded by a higher epoch."""
        return LaneBook(held=0, seen=self.seen)

    def first_range(self, above: int) -> NumberRange | None:
        """Return the lowest range of numbers above `above` that this instance may use, or None.

        The range is contiguous and starts at a block boundary. It covers at most half of the lanes held (but
        at least one), so that the others can be granted to replicas.
        """
        block = self._first_block(above)
        if block is None:
            return None
        held = self.held >> block % LANE_COUNT
        adjacent = (held ^ held + 1).bit_length() - 1
        end = block + min(adjacent, max(1, self.held.bit_count() // 2))
        return NumberRange(SHARED_FIRST + block * LANE_PACKETS, SHARED_FIRST + end * LANE_PACKETS - 1)

    def _first_block(self, above: int) -> int | None:
        lowest = max(0, -(-(above + 1 - SHARED_FIRST) // LANE_PACKETS))
        lane = lowest % LANE_COUNT
        ahead = (self.held | self.held << LANE_COUNT) >> lane
        block = lowest + (ahead & -ahead).bit_length() - 1
        return block if ahead and block < _ROUNDS * LANE_COUNT else None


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
