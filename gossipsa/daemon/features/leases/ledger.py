"""What gossipsa knows about one of charon's pools. No IO.

charon gives an identity its own offline leases first, then unused addresses in ascending order, and last the
offline leases of others. Source: strongSwan, src/libcharon/attributes/mem_pool.c.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import reduce
from ipaddress import ip_address
from operator import or_
from typing import NamedTuple

from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.security_association import Identity

Bits = int
"""A set of addresses. Bit n stands for the pool's address n."""
WINDOW = 1 << 17
"""How many addresses of a pool are managed."""


def below(end: int) -> Bits:
    return (1 << max(0, min(end, WINDOW))) - 1


def between(start: int, end: int) -> Bits:
    return below(end) & ~below(start)


def union(sets: Iterable[Bits]) -> Bits:
    return reduce(or_, sets, 0)


def run_from(bits: Bits, start: int) -> int:
    """How many consecutive addresses the set has from `start` on."""
    bits >>= start
    return (bits ^ (bits + 1)).bit_length() - 1


def first_run(bits: Bits, length: int) -> int | None:
    """Where the set first has so many consecutive addresses."""
    found = 1
    while found < length:
        step = min(found, length - found)
        bits, found = bits & bits >> step, found + step
    return (bits & -bits).bit_length() - 1 if bits else None


def offsets_in(bits: Bits) -> list[int]:
    return [digit.start() for digit in re.finditer("1", f"{bits:b}"[::-1])]


def bits_of(offsets: Iterable[int]) -> Bits:
    managed = [offset for offset in offsets if 0 <= offset < WINDOW]
    found = bytearray(max(managed, default=0) // 8 + 1)
    for offset in managed:
        found[offset >> 3] |= 1 << (offset & 7)
    return int.from_bytes(found, "little")


class Range(NamedTuple):
    """The addresses that a pool leases."""

    first: IpAddress
    size: int

    @classmethod
    def parse(cls, text: str) -> Range:
        """The reverse of `str`. Raises ValueError."""
        first, _, size = text.partition("+")
        return cls(ip_address(first), int(size))

    def __str__(self) -> str:
        return f"{self.first}+{self.size}"

    def offset(self, address: IpAddress) -> int | None:
        """None for an address outside the managed part."""
        offset = int(address) - int(self.first)
        return (
            offset if address.version == self.first.version and 0 <= offset < min(self.size, WINDOW) else None
        )

    def offsets(self, packed: Iterable[bytes]) -> list[int]:
        """Of those addresses that are in the range."""
        first, length, size = int(self.first), len(self.first.packed), self.size
        return [
            n for each in packed if len(each) == length and 0 <= (n := int.from_bytes(each) - first) < size
        ]

    def overlap(self, other: Range) -> Bits:
        start = int(other.first) - int(self.first)
        return between(start, min(start + other.size, self.size)) * (
            other.first.version == self.first.version
        )


@dataclass(slots=True)
class Ledger:
    """Valid for one run of charon."""

    range: Range
    top: int = 0
    """charon has never leased this address, or a later one."""
    held: Bits = 0
    """The placeholder's online leases."""
    given: Bits = 0
    """What may be its offline leases, which it would get back first."""
    parked: dict[int, Identity] = field(default_factory=dict)
    """Online leases of clients that are not in this charon."""
    leased: Bits = 0
    """Online leases of clients that are."""
    lessees: dict[int, Identity] = field(default_factory=dict)
    """The last client that charon gave each address to."""
    stuck: Bits = 0
    """What charon kept when asked for all it has: the leases of clients that gossipsa does not follow."""
    allotted: Bits = 0
    """The held and unused addresses that all other gateways have left to this one."""
    intent: Bits = 0
    """The further addresses that it is asking them for."""
    is_unsure: bool = False
    """A change was interrupted, so that the placeholder may have more than `held`."""

    @property
    def tail(self) -> int:
        return self.range.size - self.top

    @property
    def claimed(self) -> Bits:
        """What charon has leased to clients, or may lease again."""
        return below(self.top) & ~self.held

    def note_lease(self, offset: int, lessee: Identity) -> None:
        if not self.held >> offset & 1:
            self.top = max(self.top, offset + 1)
            self.leased |= 1 << offset
            self.given &= ~(1 << offset)
            self.lessees[offset] = lessee

    def took(self, offsets: Sequence[int], *, asked: int, lessee: Identity | None) -> None:
        """Record the answer to a request of the placeholder, or of gossipsa in a client's name."""
        bits = bits_of(offsets)
        if lessee is None:
            self.held |= bits
            if bits & ~self.given or len(offsets) < asked:
                self.given = 0
        else:
            if not any(self.lessees.get(each) == lessee for each in offsets):
                self.lessees = {offset: each for offset, each in self.lessees.items() if each != lessee}
            self.parked.update(dict.fromkeys(offsets, lessee))
        self.given &= ~bits
        self.leased &= ~bits
        self.top = self.range.size if len(offsets) < asked else max(self.top, max(offsets) + 1)

    def gave(self, bits: Bits) -> None:
        self.held &= ~bits
        self.given |= bits
