"""Decides the sequence numbers, packet limit and replay window with which a real key enters the kernel.

A range is spent from the moment that it is taken for a message to the kernel. Its unused rest comes back in
one way only: gossipsa deletes the SA, and the kernel reports its final counter. A missing SA gives nothing
back, because an SA that has reached its packet limit is missing too. Without numbers, an SA is written with
its counter at its limit, so that it cannot send but can be rekeyed.
"""

from dataclasses import dataclass, field

from gossipsa.backends.kernel.backend import SaId, SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.data_paths import NewDataPath
from gossipsa.backends.reconciler.client_parts import SaPair, Sas, sa_pairs
from gossipsa.backends.reconciler.packet_limits import (
    CREATOR_LAST,
    SENT_MARGIN,
    lane_limit,
    last_number_of,
)
from gossipsa.core.model.effects import OutboundNumbers
from gossipsa.ipsec.lanes import CREATOR_REKEY
from gossipsa.ipsec.security_association import ChildSa, ClientState


@dataclass(slots=True)
class _Key:
    used: int = 0
    """The highest number that a deleted SA may have sent."""
    written: tuple[int, int] | None = None
    """The counter and the limit of the last message, until its SA has been withdrawn."""
    window: tuple[int, tuple[int, ...]] | None = None
    """The highest number received and the bitmap. Without a bitmap, all lower numbers count as received."""
    has_expired: bool = False

    @property
    def spent(self) -> int:
        return max(self.used, self.written[1]) if self.written else self.used


@dataclass(slots=True)
class KeyHistory:
    """What this instance has done with one client's keys. It outlasts the client's removal."""

    _keys: dict[tuple[int, int], _Key] = field(default_factory=dict)
    has_unconfirmed_import: bool = False
    """True if the IKE daemon may yet carry out an import or a deletion. Either would delete SAs that bypassed
    it, so the next installation must queue behind them."""

    @property
    def has_spent_range(self) -> bool:
        """After a removal: True if nothing of a range came back."""
        return any(key.written and key.written[0] < key.written[1] for key in self._keys.values())

    @property
    def is_blank(self) -> bool:
        return not self._keys

    def has_used(self, offers: tuple[OutboundNumbers, ...]) -> bool:
        """Tell whether any of these numbers is spent."""
        for offer in offers:
            key = self._keys.get((offer.outbound_spi, offer.inbound_spi))
            if key is not None and key.spent > offer.sent:
                return True
        return False

    def can_send(self, offer: OutboundNumbers) -> bool:
        """Tell whether any of these numbers is unspent."""
        key = self._keys.get((offer.outbound_spi, offer.inbound_spi))
        return max(offer.sent, key.spent if key else 0) < offer.packet_limit and not (key and key.has_expired)

    def take(self, state: ClientState, offers: tuple[OutboundNumbers, ...]) -> NewDataPath:
        """Spend the offered ranges, and return the numbers for one message to the kernel.

        A CHILD_SA without an offer has no known replay window, so its inbound SA is left out. So is that
        of an expired key.
        """
        by_spi, pairs = {offer.outbound_spi: offer for offer in offers}, sa_pairs(state)
        self._keys = {(pair[0].spi, pair[1].spi): self._key(pair) for pair in pairs}
        limits, numbers = [], []
        for outbound, inbound in pairs:
            key, sent, last = self._key((outbound, inbound)), CREATOR_LAST, CREATOR_LAST
            offer = by_spi.get(outbound.spi)
            key.has_expired |= offer is not None and offer.has_expired
            if offer is not None and not key.has_expired:
                sent, last = min(max(offer.sent, key.spent), offer.packet_limit), offer.packet_limit
                received, bitmap = self.note_received(
                    (outbound, inbound), offer.received, offer.window_bitmap
                )
                numbers.append(SetNumbers(id=inbound, received=received, window_bitmap=bitmap or None))
            key.used, key.written = key.spent, (sent, last)
            numbers.append(SetNumbers(id=outbound, sent=sent))
            limits.append(_limit(outbound, sent, last))
        return NewDataPath(state=state, limits=limits, numbers=numbers)

    def note_expired(self, child: ChildSa) -> None:
        self._keys.setdefault((child.outbound_spi, child.inbound_spi), _Key()).has_expired = True

    def note_unsent(self) -> None:
        """Undo `take`, because no message with its result has reached the kernel."""
        for key in self._keys.values():
            key.written = None

    def note_received(self, pair: SaPair, top: int, bitmap: tuple[int, ...]) -> tuple[int, tuple[int, ...]]:
        """Add to what later SAs must reject as replays, and return all of it."""
        key = self._key(pair)
        known = key.window or (top, bitmap)
        key.window = known if known == (top, bitmap) else (max(top, known[0]), ())
        return key.window

    def note_final(self, state: ClientState, sas: Sas) -> None:
        """Take note of the final states of deleted SAs that had the real keys."""
        for pair in sa_pairs(state):
            key, outbound, inbound = self._key(pair), sas.get(pair[0]), sas.get(pair[1])
            if inbound is not None and inbound.received > (key.window[0] if key.window else 0):
                key.window = (inbound.received, inbound.window_bitmap)
            elif inbound is not None and inbound.received:
                self.note_received(pair, inbound.received, inbound.window_bitmap)
            if key.written and outbound and outbound.sent >= key.written[0]:
                if outbound.sent > key.written[0]:
                    key.used = max(key.used, outbound.sent + SENT_MARGIN)
                key.written = None

    def _key(self, pair: SaPair) -> _Key:
        spis = (pair[0].spi, pair[1].spi)
        return self._keys.get(spis) or self._keys.setdefault(spis, _Key())


def remaining_numbers(state: ClientState, sas: Sas) -> tuple[OutboundNumbers, ...]:
    """Return the rest of each CHILD_SA's range. `sas` are as in `note_final`."""
    offers = []
    for outbound_id, inbound_id in sa_pairs(state):
        if (inbound := sas.get(inbound_id)) is not None:
            sent = last = CREATOR_LAST
            if (outbound := sas.get(outbound_id)) is not None:
                last = max(outbound.sent, last_number_of(outbound))
                sent = min(outbound.sent + SENT_MARGIN, last)
            offers.append(
                OutboundNumbers(
                    outbound_spi=outbound_id.spi,
                    inbound_spi=inbound_id.spi,
                    sent=sent,
                    packet_limit=last,
                    received=inbound.received,
                    window_bitmap=inbound.window_bitmap,
                )
            )
    return tuple(offers)


def _limit(sa: SaId, sent: int, last: int) -> SetPacketLimit:
    if sent < CREATOR_REKEY < last:
        return SetPacketLimit(id=sa, soft=CREATOR_REKEY, hard=last)
    return lane_limit(sa, sent=sent, last=last)
