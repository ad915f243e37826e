"""Decides which addresses of a pool this gateway's charon may lease. No IO."""

from collections.abc import Mapping
from typing import NamedTuple

from gossipsa.daemon.features.leases.allotment import AFFORDABLE, Allotment, reserve_of
from gossipsa.daemon.features.leases.ledger import Bits, Ledger, below, bits_of, offsets_in, union
from gossipsa.daemon.features.leases.share import Share
from gossipsa.identifiers import GatewayName
from gossipsa.ipsec.security_association import Identity

_STOCK = 256
"""How many free addresses a holder wants at hand. It gets up to twice as many at once."""
_ADDRESSES_A_HANDSHAKE = 8
"""How many addresses cost as much as one more handshake."""


class Take(NamedTuple):
    """Lease some addresses to the placeholder, or to a client that had them before."""

    number: int
    lessee: Identity | None = None


class Plan:
    """The next steps for one state of a pool.

    Args:
        is_sole_holder: see `Allotment`.
        used: the addresses of all clients that this gateway serves or has a copy of.
        lately: addresses that were in use a moment ago. Their clients may be between two gateways.
        online: charon's count of online leases, if it lists the pool.
    """

    def __init__(
        self,
        name: str,
        ledger: Ledger,
        peers: Mapping[GatewayName, Share],
        *,
        is_holder: bool,
        is_sole_holder: bool = False,
        used: Bits,
        lately: Bits = 0,
        online: int | None = None,
    ) -> None:
        self._ledger, self.is_holder = ledger, is_holder
        size = ledger.range.size
        self._reserve = reserve_of(size)
        self._all = list(peers.values())
        self._live = [each for each in self._all if each.is_current]
        self._absent = [each for each in self._all if not each.is_current]
        fixed = union(each.fixed for each in self._all)
        self.used = used | union(each.served for each in self._live)
        self.busy = self.used | lately | fixed | union(each.blocked for each in self._live)
        self.allotment = Allotment(
            name,
            ledger,
            peers,
            is_holder=is_holder,
            is_sole_holder=is_sole_holder,
            used=self.used | fixed,
            busy=self.busy,
        )
        self._online = ledger.held | ledger.leased | ledger.stuck | bits_of(ledger.parked)
        self.foreign = self.used | fixed | union(each.claimed for each in self.allotment.seniors)
        """What this charon must not lease."""
        self.free = max(0, size - (self._online.bit_count() if online is None else online))

        unused = size - (self.used | fixed).bit_count()
        gateways = 1 + sum(each.top is not None for each in self._all)
        holders = is_holder + sum(each.is_holder and not is_sole_holder for each in self._live)
        self._quota = min(self._reserve, unused // (2 * gateways))
        self._fair = (unused - self._quota * (gateways - holders)) // holders if is_holder else self._quota
        self._want = min(_STOCK, self._fair)

    @property
    def is_exposed(self) -> bool:
        """True if a new client could get an address that is in use."""
        return bool(self.used & ~self._online & below(self._ledger.top + self._reserve // 2 + 1))

    @property
    def is_at_limit(self) -> bool:
        """True if a new client could get an address that the other gateways have not left to this one."""
        return self.allotment.is_at_limit

    @property
    def is_starved(self) -> bool:
        """True if the holder would refuse a new client, although the pool has room."""
        return self.is_holder and not self.free and self._want > 0

    @property
    def has_room(self) -> bool:
        """True if charon can serve more than a few new clients from this gateway's addresses."""
        return self.free > self._reserve // 2 and not self.is_at_limit

    @property
    def shortage(self) -> int:
        """How many free addresses this gateway should add."""
        return min(2 * _STOCK, self._fair) - self.free if 4 * self.free < 3 * self._want else 0

    @property
    def _is_running_out(self) -> bool:
        return self.is_holder and self.shortage > 0 and self.free <= self._quota // 2 and not self.to_give()

    def protect(self) -> Take | None:
        """The step that keeps charon from leasing what others use, or will lease next."""
        ledger = self._ledger
        wrong = self.foreign & ~self._online & below(ledger.top)
        if (ahead := self.allotment.next_top() - ledger.top) or wrong & ledger.given:
            return Take(ledger.given.bit_count() + ahead)
        known = [ledger.lessees[each] for each in offsets_in(wrong & self.used) if each in ledger.lessees]
        may_take_all = ledger.tail <= AFFORDABLE
        if known and (not may_take_all or wrong.bit_count() * _ADDRESSES_A_HANDSHAKE < self.free):
            return Take(1, known[0])
        return Take(self.free + 1) if wrong and may_take_all else None

    def to_give(self) -> Bits:
        """The held addresses of this gateway's share that charon needs for new clients."""
        return _first(self.allotment.own & self._ledger.held, self.shortage)

    def to_unpark(self) -> Bits:
        """The parked leases whose clients seem to have ended. Those of an absent gateway go last."""
        unknown = 0 if self._is_running_out else union(each.served for each in self._absent)
        return bits_of(self._ledger.parked) & ~self.busy & ~unknown

    def to_claim(self) -> Bits:
        """The held addresses to ask for, because this gateway's share has too few."""
        if not (count := self.shortage - self.to_give().bit_count()):
            return 0
        allotment = self.allotment
        spare = self._spare & ~allotment.own & ~union(each.intent for each in allotment.seniors)
        if not self._spare and self._is_running_out:
            # Borrow from an absent gateway. One that is only cut off leases from the other end.
            unused = self._unclaimed & ~union(each.served for each in self._absent)
            return _first(unused or self._unclaimed, -min(count, 2 * self._reserve))
        chosen = 0
        for some in (self._ledger.intent, ~union(map(allotment.claims, self._live)), spare):
            lacking = count - chosen.bit_count()
            chosen |= _first(spare & some & ~chosen, lacking if self.is_holder else -lacking)
        return chosen

    def objections(self, peer: Share) -> Bits:
        """The addresses that a gateway's answer does not leave to this one."""
        return self.allotment.claims(peer) | peer.served | peer.blocked | peer.fixed | peer.intent

    @property
    def _unclaimed(self) -> Bits:
        return self._ledger.held & ~self.busy & ~union(map(self.allotment.firm_claims, self._live))

    @property
    def _spare(self) -> Bits:
        """The held addresses that any gateway can have for the asking."""
        return self._unclaimed & ~union(map(self.allotment.claims, self._absent))

    def surrender(self) -> Take | None:
        """The step that leaves free addresses to gateways that are short of them."""
        ledger, surplus, spare = self._ledger, self.free - self._want, self._spare
        ours = below(ledger.range.size) & ~self._online
        wanted = sum(
            each.wants
            for each in self._live
            if each.top is not None and not each.is_late
            if ours & below(each.top) and not spare & below(each.top)
        )
        if not wanted or surplus <= 0 or ledger.tail > AFFORDABLE:
            return None
        return Take(min(wanted, surplus) if self.is_holder else surplus)


def _first(bits: Bits, count: int) -> Bits:
    """The lowest addresses of a set, or the highest if `count` is negative."""
    offsets = offsets_in(bits) if bits and count else []
    return bits_of(offsets[count:] if count < 0 else offsets[:count])
