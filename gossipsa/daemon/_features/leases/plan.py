"""Decides which addresses of a pool this gateway's charon may lease. No IO."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import reduce
from operator import or_
from typing import NamedTuple

from gossipsa.daemon._features.leases.ledger import WINDOW, Bits, Ledger, below, between, bits_of, offsets_in
from gossipsa.ipsec.security_association import Identity

_RESERVE_MAX = 128
_RESERVES_A_BLOCK = 6
_STOCK = 256
"""How many free addresses a holder wants at hand. It gets up to twice as many at once."""
_AFFORDABLE = 4_096
"""How many unused addresses may be leased just to reach others. charon logs three lines for each."""
_ADDRESSES_A_HANDSHAKE = 8
"""How many addresses cost as much as one more handshake."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Share:
    """One gateway's part in a pool."""

    served: Bits = 0
    """The addresses of its clients."""
    blocked: Bits = 0
    """Those of its copies, and those that it is about to claim."""
    claimed: Bits = 0
    fixed: Bits = 0
    """Its pools of the ha plugin."""
    top: int | None = None
    """Its charon's first unused address; None if it does not reserve leases in this pool."""
    is_holder: bool = False
    """New clients are expected there."""
    wants: int = 0
    """How many more free addresses it needs from others."""
    is_current: bool = True
    """False if its charon or the gateway has stopped answering. It may still be leasing."""


class Take(NamedTuple):
    """Lease some addresses to the placeholder, or to a client that had them before."""

    number: int
    lessee: Identity | None = None


def reserve_of(size: int) -> int:
    """How many new clients each side of a partition can accept, while the pool is at most half full."""
    return max(2, min(_RESERVE_MAX, size // 10))


class Plan:
    """The next steps for one state of a pool.

    Args:
        used: the addresses of all clients that this gateway serves or has a copy of.
        lately: addresses that were in use a moment ago. Their clients may be between two gateways.
        online: charon's count of online leases, if it lists the pool.
    """

    def __init__(
        self,
        name: str,
        ledger: Ledger,
        peers: Mapping[str, Share],
        *,
        is_holder: bool,
        used: Bits,
        lately: Bits = 0,
        online: int | None = None,
    ) -> None:
        self._ledger, self._is_holder = ledger, is_holder
        size = ledger.range.size
        self._reserve = reserve_of(size)
        self._all = list(peers.values())
        self._live = [each for each in self._all if each.is_current]
        self._silent = [each for each in self._all if not each.is_current]
        self._seniors = [
            each
            for other, each in peers.items()
            if each.is_current and (not each.is_holder, other) < (not is_holder, name)
        ]
        fixed = _union(each.fixed for each in self._all)
        self.used = used | _union(each.served for each in self._live)
        self.busy = self.used | lately | fixed | _union(each.blocked for each in self._live)
        self._online = ledger.held | ledger.leased | ledger.stuck | bits_of(ledger.parked)
        self.foreign = self.used | fixed | _union(each.claimed for each in self._seniors)
        """What this charon must not lease."""
        self.free = max(0, size - (self._online.bit_count() if online is None else online))

        unused = size - (self.used | fixed).bit_count()
        gateways = 1 + sum(each.top is not None for each in self._all)
        holders = is_holder + sum(each.is_holder for each in self._live)
        self._holders = holders
        self._quota = min(self._reserve, unused // (2 * gateways))
        self._fair = (unused - self._quota * (gateways - holders)) // holders if is_holder else self._quota
        self._want = min(_STOCK, self._fair)

    @property
    def is_exposed(self) -> bool:
        """True if a new client could get an address that is in use."""
        return bool(self.used & ~self._online & below(self._ledger.top + self._reserve // 2 + 1))

    @property
    def is_starved(self) -> bool:
        """True if the holder would refuse a new client, although the pool has room."""
        return self._is_holder and not self.free and self._want > 0

    @property
    def shortage(self) -> int:
        """How many free addresses this gateway should add."""
        return min(2 * _STOCK, self._fair) - self.free if 4 * self.free < 3 * self._want else 0

    def protect(self) -> Take | None:
        """The step that keeps charon from leasing what others use, or will lease next."""
        ledger = self._ledger
        wrong = self.foreign & ~self._online & below(ledger.top)
        if (ahead := self._next_top() - ledger.top) or wrong & ledger.given:
            return Take(ledger.given.bit_count() + ahead)
        known = [ledger.lessees[each] for each in offsets_in(wrong & self.used) if each in ledger.lessees]
        may_take_all = ledger.tail <= _AFFORDABLE
        if known and (not may_take_all or wrong.bit_count() * _ADDRESSES_A_HANDSHAKE < self.free):
            return Take(1, known[0])
        return Take(self.free + 1) if wrong and may_take_all else None

    def to_claim(self) -> Bits:
        """The held addresses to release for this gateway's new clients."""
        count = self.shortage
        spare = self.unclaimed & ~self._claims(self._silent)
        if count and not spare and self.free <= self._quota // 2 and self._is_holder:
            # The reserve has run out. A gateway that is only cut off leases from the other end.
            spare = self.unclaimed & ~_union(each.served for each in self._silent) or self.unclaimed
            return bits_of(offsets_in(spare)[-min(count, 2 * self._reserve) :])
        offsets = offsets_in(spare) if count else []
        if not self._is_holder:
            return bits_of(offsets[::-1][:count])
        # Holders that claim the same addresses at the same time would all fail.
        return bits_of(offsets[len(self._seniors) * len(offsets) // self._holders :][:count])

    @property
    def unclaimed(self) -> Bits:
        return self._ledger.held & ~self.busy & ~self._claims(self._live)

    def surrender(self) -> Take | None:
        """The step that leaves free addresses to gateways that are short of them."""
        ledger, surplus = self._ledger, self.free - self._want
        spare = self.unclaimed & ~self._claims(self._silent)
        ours = below(ledger.range.size) & ~self._online
        wanted = sum(
            each.wants
            for each in self._live
            if each.top is not None and ours & below(each.top) and not spare & below(each.top)
        )
        if not wanted or surplus <= 0 or ledger.tail > _AFFORDABLE:
            return None
        return Take(min(wanted, surplus) if self._is_holder else surplus)

    def _next_top(self) -> int:
        """Where charon's unused addresses should begin."""
        top, size, reserve = self._ledger.top, self._ledger.range.size, self._reserve
        if top >= min(size, WINDOW):
            # No unused address is left, or none that is managed.
            return top
        taken = self.foreign | _union(each.claimed for each in self._all)
        # To an overloaded gateway, all others seem silent. One silent holder may be its predecessor.
        if self._is_holder and max(self._holders, sum(each.is_holder for each in self._all)) > 1:
            return self._top_among_holders(taken)
        # Distant addresses are passed early too, because gossipsa may be stopped when charon gets there.
        end = max(top, (taken & below(_AFFORDABLE + 4 * self.used.bit_count())).bit_length())
        # If two gateways would lease the same addresses next, the junior moves. A silent one cannot.
        avoided = taken | self._claims([*self._seniors, *self._silent])
        if end == top and not avoided & between(top, top + reserve // 2 + 1):
            return top
        # Pass every gateway's next addresses, so that this move does not force another one.
        taken |= self._claims(self._all)
        while ahead := taken & between(end, end + 2 * reserve):
            end = ahead.bit_length()
        if end + 2 * reserve > size:
            # The rest is too small for a gap and a reserve. From now on, gateways claim single addresses.
            return min(WINDOW, size)
        # The gap lets the gateway below go on leasing during a partition.
        return min(WINDOW, end + reserve)

    def _top_among_holders(self, taken: Bits) -> int:
        """Stay while two reserves lie ahead, and then skip to the next own block.

        Holders that passed each other's clients would move after every login. The blocks are dealt out in
        turn, so that holders which move at the same time choose different places. Two reserves are what
        a gateway has in any other mesh, if its gossipsa stops.
        """
        top, reserve = self._ledger.top, self._reserve
        avoided = taken | self._claims([*self._seniors, *self._silent])
        if not avoided & between(top, top + 2 * reserve):
            return top
        # A live standby makes way.
        leasing = self._claims(each for each in self._all if each.is_holder or not each.is_current)
        taken |= leasing | leasing << reserve
        size, block = min(WINDOW, self._ledger.range.size), _RESERVES_A_BLOCK * reserve
        for start in range(len(self._seniors) * block, size, self._holders * block):
            first = max(start, top, (taken & below(start + block)).bit_length())
            if first + 3 * reserve <= min(size, start + block):
                return first
        return size

    def _claims(self, shares: Iterable[Share]) -> Bits:
        """What these gateways have leased or may lease, with the unused addresses that come next there."""
        return below(self._ledger.range.size) & _union(
            each.claimed | (0 if each.top is None else between(each.top, each.top + self._reserve))
            for each in shares
        )


def _union(sets: Iterable[Bits]) -> Bits:
    return reduce(or_, sets, 0)
