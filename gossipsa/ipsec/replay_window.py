"""The anti-replay window of an inbound SA (RFC 4303 section 3.4.3, and appendix A2 for ESN).

Checking and accepting are separate steps: a packet is checked before it is decrypted, and moves the window
only after it has been authenticated.
"""

from collections.abc import Sequence
from enum import Enum
from functools import lru_cache

import msgspec

from gossipsa.errors import CallerError

WINDOW_PACKETS_MAX = 4096
"""Largest window: that of the Linux kernel (XFRMA_REPLAY_ESN_MAX)."""

_U32 = 1 << 32


class ReplayWindowError(CallerError):
    """The window's parameters or a sequence number are invalid. The window is unchanged."""


class ReplayVerdict(Enum):
    """The result of checking a sequence number against the window."""

    FRESH = "fresh"
    """Never accepted and not too old."""
    DUPLICATE = "duplicate"
    """Accepted before."""
    TOO_OLD = "too old"
    """Left of the window, or zero, which no sender uses."""


class ReplayWindow(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """The highest accepted sequence number, and a bitmap of the accepted numbers below it.

    The window is immutable: `accept` returns a new one.
    """

    window_packets: int
    """Width of the window, 1 to `WINDOW_PACKETS_MAX`."""
    extended: bool
    """True with 64-bit sequence numbers (ESN)."""
    top_sequence: int = 0
    """Highest number accepted; 0 before the first packet. 64 bits wide with ESN, else 32."""
    bitmap: int = 0
    """Bit i is set if `top_sequence` - i was accepted."""

    def __post_init__(self) -> None:
        if not 1 <= self.window_packets <= WINDOW_PACKETS_MAX:
            raise ReplayWindowError(
                f"window of {self.window_packets} packets, 1 to {WINDOW_PACKETS_MAX} possible"
            )
        if self.top_sequence >> (64 if self.extended else 32):
            raise ReplayWindowError("top sequence number does not fit")
        if self.bitmap >> self.window_packets:
            raise ReplayWindowError("bitmap is wider than the window")

    @classmethod
    def from_ring(
        cls, words: Sequence[int], *, top_sequence: int, window_packets: int, extended: bool
    ) -> ReplayWindow:
        """Convert from the circular bitmap of Linux (xfrm_replay_state_esn, with or without ESN).

        Sequence number n is at bit (n - 1) mod `window_packets`, from the lowest bit of the first word.

        Args:
            words: the bitmap in 32-bit words, lowest first.

        Raises:
            ReplayWindowError: the words do not match the window size.
        """
        window = cls(window_packets=window_packets, extended=extended, top_sequence=top_sequence)
        if len(words) != -(-window_packets // 32) or min(words) < 0 or max(words) >= _U32:
            raise ReplayWindowError(f"{len(words)} words of bitmap for a window of {window_packets} packets")
        bitmap = _bitmap(tuple(words), top_sequence % window_packets, window_packets)
        return window._moved(top_sequence, bitmap & (1 << min(window_packets, top_sequence)) - 1)

    def to_ring(self) -> tuple[int, ...]:
        """Return the bitmap as Linux keeps it; see `from_ring`."""
        width, top = self.window_packets, self.top_sequence
        bitmap = self.bitmap if top >= width else self.bitmap & (1 << top) - 1
        return _ring(bitmap, top % width, width)

    def infer_sequence(self, sequence_low: int) -> int | None:
        """Infer the full sequence number from the low 32 bits in a packet.

        Returns:
            With ESN, the number that lies in the window or less than 2^32 minus the window above it (RFC 4303
            appendix A2.2); None if that would be below zero or above 2^64 - 1. Without ESN, `sequence_low`.

        Raises:
            ReplayWindowError: `sequence_low` is not a 32-bit number.
        """
        if not 0 <= sequence_low < _U32:
            raise ReplayWindowError("low half of a sequence number has 32 bits")
        if not self.extended:
            return sequence_low
        top_high, top_low = divmod(self.top_sequence, _U32)
        bottom_low = (top_low - self.window_packets + 1) % _U32
        if top_low >= self.window_packets - 1:  # Case A: the window lies in one subspace.
            high = top_high if sequence_low >= bottom_low else top_high + 1
        else:  # Case B: the window spans two subspaces.
            high = top_high - 1 if sequence_low >= bottom_low else top_high
        return high * _U32 + sequence_low if 0 <= high < _U32 else None

    def check(self, sequence: int) -> ReplayVerdict:
        """Check a full sequence number without changing the window.

        Raises:
            ReplayWindowError: the number is out of range.
        """
        if sequence >> (64 if self.extended else 32):
            raise ReplayWindowError("sequence number does not fit")
        age = self.top_sequence - sequence
        # RFC 4303 section 3.3.3: the first packet has number 1.
        if sequence == 0 or age >= self.window_packets:
            return ReplayVerdict.TOO_OLD
        if age >= 0 and self.bitmap >> age & 1:
            return ReplayVerdict.DUPLICATE
        return ReplayVerdict.FRESH

    def accept(self, sequence: int) -> ReplayWindow:
        """Return the window after accepting an authenticated packet with this full sequence number.

        Raises:
            ReplayWindowError: the number is out of range or not fresh.
        """
        if self.check(sequence) is not ReplayVerdict.FRESH:
            raise ReplayWindowError("only a fresh sequence number can be accepted")
        age = self.top_sequence - sequence
        if age >= 0:
            return self._moved(self.top_sequence, self.bitmap | 1 << age)
        advance = -age
        if advance >= self.window_packets:
            return self._moved(sequence, 1)
        mask = (1 << self.window_packets) - 1
        return self._moved(sequence, (self.bitmap << advance | 1) & mask)

    def follow(self) -> ReplayWindow:
        """A fast path of `accept` for the common case, `top_sequence` + 1."""
        mask = (1 << self.window_packets) - 1
        return self._moved(self.top_sequence + 1, (self.bitmap << 1 | 1) & mask)

    def _moved(self, top_sequence: int, bitmap: int) -> ReplayWindow:
        return ReplayWindow(
            window_packets=self.window_packets,
            extended=self.extended,
            top_sequence=top_sequence,
            bitmap=bitmap,
        )


@lru_cache(maxsize=256)
def _ring(bitmap: int, turn: int, width: int) -> tuple[int, ...]:
    """Convert a bitmap to the kernel's ring. Cached, because most windows have no gaps and so look alike."""
    # Reverse the bits, so that the newest packet is at bit width - 1, then rotate by `turn`.
    turned = int(f"{bitmap:0{width}b}"[::-1], 2) << turn
    ring = (turned | turned >> width) & (1 << width) - 1
    return tuple(ring >> 32 * index & (_U32 - 1) for index in range(-(-width // 32)))


@lru_cache(maxsize=256)
def _bitmap(words: tuple[int, ...], turn: int, width: int) -> int:
    """The inverse of `_ring`."""
    mask = (1 << width) - 1
    ring = sum(word << 32 * index for index, word in enumerate(words)) & mask
    turned = (ring >> turn | ring << width - turn) & mask
    return int(f"{turned:0{width}b}"[::-1], 2)
