"""Whose turn it is to take an address whose holder died: its takers go by the order that the holder named."""

from __future__ import annotations

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.part import AddressComponent
from gossipsa.core.model.address_messages import TAKERS_MAX
from gossipsa.identifiers import GatewayName

_MARGIN_NS = 250_000_000


class AddressPriority(AddressComponent):
    """Ours, among those of the others."""

    def takers_of(self, known: ServiceAddress) -> tuple[GatewayName, ...]:
        """As the holder named them, or the last one did."""
        holder = known.holder
        return known.claims[holder].takers if holder is not None else known.heirs

    def has_one(self, known: ServiceAddress) -> bool:
        """True if we are one of them; or come after them, since the holder had yet to hear of us."""
        takers = self.takers_of(known)
        is_named = self._me.gateway in takers
        return self._settings.can_hold(known.address) and (is_named or len(takers) < TAKERS_MAX)

    def is_first(self, known: ServiceAddress) -> bool:
        """True if nobody before us lives, as far as we hear."""
        return not any(map(self._peers.is_live, self._before_us(known)))

    def is_before(self, known: ServiceAddress, name: GatewayName) -> bool:
        """True if our turn comes before that of another gateway."""
        return self._me.gateway in self.takers_of(known) and name not in self._before_us(known)

    def wait_ns(self, known: ServiceAddress) -> int:
        """How long to leave it to those before us.

        Those that we do not hear have one turn together: the mesh may be cut between us, and their IKE daemon
        answers at the address once they have it.
        """
        waits_ns = {True: [0], False: [0]}
        for name in self._before_us(known):
            waits_ns[self._peers.is_live(name)].append(2 * self._peers.round_trip_ns(name) + _MARGIN_NS)
        return sum(waits_ns[True]) + max(waits_ns[False])

    def _before_us(self, known: ServiceAddress) -> tuple[GatewayName, ...]:
        takers = self.takers_of(known)
        return takers[: takers.index(self._me.gateway)] if self._me.gateway in takers else takers
