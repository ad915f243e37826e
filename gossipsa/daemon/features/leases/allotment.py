"""Divides a pool ahead of need, and keeps charon's unused addresses within this gateway's part. No IO.

charon leases unused addresses in ascending order, so a gateway needs runs of them. Several holders deal the
pool out in blocks. A single holder has everything, except a reserve for each standby, ahead of its leases.

This layout only decides who asks for which addresses. Gateways need not agree on it, because an address
becomes a gateway's only with the consent of all others.
"""

from collections.abc import Mapping
from functools import cached_property, lru_cache

from gossipsa.daemon.features.leases.ledger import (
    WINDOW,
    Bits,
    Ledger,
    below,
    between,
    first_run,
    run_from,
    union,
)
from gossipsa.daemon.features.leases.share import Share
from gossipsa.identifiers import GatewayName

_RESERVE_MAX = 128
_RESERVES_A_BLOCK = 6
MARGIN = 2 * _RESERVE_MAX
"""How many logins one of several holders can take before gossipsa has to act. A pool whose blocks are too
small for that is taken completely, so that charon can lease only what gossipsa gives to it."""
AFFORDABLE = 4_096
"""How many unused addresses may be leased just to reach others. charon logs three lines for each."""


def reserve_of(size: int) -> int:
    """A standby's share, while the pool is at most half full."""
    return max(2, min(_RESERVE_MAX, size // 10))


@lru_cache(maxsize=64)
def _blocks(end: int, block: int, holders: int, turn: int) -> Bits:
    starts = range(turn * block, end, holders * block)
    return union(between(start, min(start + block, end)) for start in starts)


class Allotment:
    """This gateway's addresses in one state of a pool.

    Args:
        is_sole_holder: it holds all service addresses of the pool, so that no other gateway expects clients.
        used: the addresses of clients, and of `ha` pools.
        busy: those, and the addresses that may be in use.

    Attributes:
        own: the ledger's `allotted`, after the answers of the others.
    """

    def __init__(
        self,
        name: str,
        ledger: Ledger,
        peers: Mapping[GatewayName, Share],
        *,
        is_holder: bool,
        is_sole_holder: bool,
        used: Bits,
        busy: Bits,
    ) -> None:
        self._ledger, self._top, self._end = ledger, ledger.top, min(ledger.range.size, WINDOW)
        self._is_holder, self._is_sole, self._used = is_holder, is_sole_holder, used
        self._reserve = reserve_of(ledger.range.size)
        self._all = [each for each in peers.values() if each.top is not None]
        self._live = [each for each in self._all if each.is_current]
        self._absent = [each for each in self._all if not each.is_current]
        self.seniors = [
            each
            for other, each in peers.items()
            if each.is_current and (not each.is_holder, other) < (not is_holder, name)
        ]
        # A holder keeps its blocks while it is absent. A standby sees only a predecessor in it.
        rivals = [
            other
            for other, each in peers.items()
            if each.is_holder and not is_sole_holder and (is_holder or each.is_current)
        ]
        self._holders, self._turn = max(1, is_holder + len(rivals)), sum(other < name for other in rivals)
        self._are_several = self._holders > 1
        self._block = min(_RESERVES_A_BLOCK * self._reserve, -(-self._end // self._holders))
        self._margin = MARGIN if self._are_several else self._reserve // 2 + 1
        self._claimed = union(each.claimed for each in self._all)
        self._open = (ledger.held | between(self._top, self._end)) & ~busy
        self.own = self._after_answers()

    def claims(self, peer: Share) -> Bits:
        """What a gateway may lease without asking."""
        is_absent = peer.top is not None and not peer.is_current
        return peer.claimed | peer.allotted | (peer.served | peer.intent if is_absent else 0)

    def firm_claims(self, peer: Share) -> Bits:
        """What a gateway does not give up for the asking, because its charon may lease it soon."""
        if peer.top is None or not peer.is_current:
            return self.claims(peer)
        is_near_end = self._end - peer.top <= AFFORDABLE
        return peer.claimed | peer.allotted & peer.next_addresses(AFFORDABLE if is_near_end else self._block)

    def _after_answers(self) -> Bits:
        """Give up what another gateway has a better right to, or asks for."""
        top, reserve = self._top, self._reserve
        lost = union(each.claimed for each in self._live)
        lost |= union(each.allotted for each in self.seniors)
        needed = between(top, top + (self._margin if self._is_holder else reserve))
        lost |= union(each.intent for each in self._live if not each.is_late) & ~needed
        own = self._ledger.allotted & self._open & ~lost
        if self._is_sole and run_from(own, top) <= self._margin:
            # Logins can outrun a standby that is moving its reserve. An idle one has no use for it.
            in_use = (each for each in self._all if each.served or each.is_late or not each.is_current)
            ahead = between(top, top + 2 * reserve) & self._open & ~self._claimed
            own |= ahead & ~union(map(self.claims, in_use))
        return own

    @cached_property
    def _runway(self) -> int:
        """How many of charon's next unused addresses are this gateway's. The pool's end stops charon."""
        run = run_from(self.own, self._top)
        return WINDOW if self._top + run >= self._end else run

    @property
    def is_at_limit(self) -> bool:
        """True if a few logins would take charon beyond this gateway's addresses."""
        return self._runway <= self._reserve // (2 if self._is_holder else 4)

    @cached_property
    def layout(self) -> Bits:
        """The addresses that this gateway should have."""
        top, reserve = self._top, self._reserve
        if not self._is_holder:
            return between(top, top + reserve) | between(self._place, self._place + reserve)
        current = between(top, _round_up(top + self._margin, self._block))
        return self._dealt | current & (below(self._end) if top else self.own)

    @property
    def _dealt(self) -> Bits:
        block = self._block if self._are_several else self._end
        return _blocks(self._end, block, self._holders, self._turn)

    def to_ask_for(self) -> Bits:
        """The addresses of the layout that this gateway lacks, as far as it may ask for them."""
        wanted = self.layout & self._open & ~self.own
        if not self._is_holder:
            kept = self._claimed | union(map(self.claims, () if self.is_at_limit else self._absent))
            return wanted & between(self._place, self._place + self._reserve) & ~kept
        asked = self._yielded | union(each.intent for each in self._live) & ~self._ledger.intent
        vacant = wanted & ~asked & ~union(map(self.claims, self._all))
        if not self._is_running_out or (start := self._prospect) is None:
            return vacant
        needed = between(self._top, self._end) if self._is_sole else between(start, start + self._block)
        return vacant | wanted & self._obtainable & needed

    @property
    def _yielded(self) -> Bits:
        """Two gateways that ask for an address block each other. A holder yields to standbys and seniors."""
        standbys = (each for each in self._live if not each.is_holder)
        return union(each.intent for each in (*standbys, *self.seniors))

    def next_top(self) -> int:
        """Where charon's unused addresses should begin."""
        top = self._top
        if top >= self._end:
            return top
        if not self._is_holder:
            is_ready = self._place >= self._end or run_from(self.own, self._place) >= self._reserve
            return self._place if is_ready or self.is_at_limit else top
        if self._runway > self._margin and self._floor <= top:
            return top
        if (start := self._next_run(self.own)) is not None:
            return start
        # Without a run to wait for, take the rest. From then on, charon leases only what it is given.
        return self._last_resort(self._dealt) if self._prospect is None else top

    def _last_resort(self, usable: Bits) -> int:
        """The pool's end, unless that is far, and only shares and intents are in the way. Those pass."""
        is_passing = self._next_run(usable & self._open & ~self._claimed) is not None
        return self._top if is_passing and not self._is_end_near else self._end

    @property
    def _is_end_near(self) -> bool:
        return self._end - self._top <= max(AFFORDABLE, self._holders * self._block)

    def _next_run(self, bits: Bits) -> int | None:
        return first_run(bits & ~below(self._floor), self._margin + self._reserve)

    @cached_property
    def _floor(self) -> int:
        """Distant leases are passed early, because gossipsa may be stopped when charon gets there."""
        if self._is_holder and self._are_several:
            return self._top
        near = below(AFFORDABLE + 4 * self._used.bit_count())
        return max(self._top, ((self._used | self._claimed) & near).bit_length())

    @property
    def _is_running_out(self) -> bool:
        is_short = self._runway < self._margin + self._reserve or self._floor > self._top
        return is_short and self._next_run(self.own & ~between(self._top, self._top + self._runway)) is None

    @cached_property
    def _obtainable(self) -> Bits:
        """The unused addresses that the others would leave to this holder, or that it may borrow."""
        has_passed_own = self._is_end_near and (self._are_several or bool(self.own & self._ledger.held))
        kept = self._claimed | self._yielded
        for each in self._all:
            if not each.is_holder or (has_passed_own and not each.is_current):
                kept |= self.claims(each)
            else:
                count = self._block if self._are_several else self._reserve
                kept |= each.served | each.allotted & each.next_addresses(count)
        return self.own | self._dealt & self._open & ~kept

    @cached_property
    def _prospect(self) -> int | None:
        return self._next_run(self._obtainable)

    @cached_property
    def _place(self) -> int:
        """Where a standby's reserve should begin; the pool's end if there is no room for it."""
        top, reserve = self._top, self._reserve
        holders = [each.top for each in self._all if each.is_holder and each.top is not None]
        standbys = [each for each in self._all if not each.is_holder]
        taken = self._used | self._claimed | union(each.allotted for each in standbys)
        taken |= union(each.intent for each in self.seniors if not each.is_holder)
        # After a takeover, this gateway could not use the last addresses before those of a former holder.
        margin = reserve // 2 + 1
        is_near = any(top - max(reserve, self._margin) < each < top + reserve + margin for each in holders)
        if self._floor <= top and not is_near and not taken & between(top, top + margin):
            return top
        # The gap lets the holders go on. On a grid, the place stays the same until they have agreed to it.
        grid = self._block if self._are_several else reserve
        for each in holders:
            taken |= between(each - margin, _round_up(each + max(2 * reserve, self._margin), grid))
        start = first_run(between(self._floor, self._end) & ~taken, reserve)
        return self._last_resort(below(self._end)) if start is None else start


def _round_up(number: int, step: int) -> int:
    return -(-number // step) * step
