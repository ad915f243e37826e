"""Decides when it is this gateway's turn to take a dead holder's address, like priority and skew in VRRP."""

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.part import AddressComponent
from gossipsa.core.model.address_messages import STANDBYS_MAX
from gossipsa.identifiers import GatewayName

_MARGIN_NS = 250_000_000


class AddressPriority(AddressComponent):
    """Our position in the list of standbys that the holder advertised."""

    def standbys_of(self, known: ServiceAddress) -> tuple[GatewayName, ...]:
        """The standbys in priority order, as advertised by the current or the last holder."""
        holder = known.holder
        return known.claims[holder].standbys if holder is not None else known.heirs

    def has_one(self, known: ServiceAddress) -> bool:
        """True if we have a turn: we are a listed standby, or come last as one unknown to the holder."""
        standbys = self.standbys_of(known)
        is_named = self._me.gateway in standbys
        return self._settings.can_hold(known.address) and (is_named or len(standbys) < STANDBYS_MAX)

    def is_first(self, known: ServiceAddress) -> bool:
        """True if no standby with higher priority is live."""
        return not any(map(self._peers.is_live, self._before_us(known)))

    def is_before(self, known: ServiceAddress, name: GatewayName) -> bool:
        """True if we have a higher priority than the named gateway."""
        return self._me.gateway in self.standbys_of(known) and name not in self._before_us(known)

    def wait_ns(self, known: ServiceAddress) -> int:
        """How long to wait for the standbys with higher priority.

        Unreachable standbys share one turn. They may only be cut off from us, and if one takes the address,
        its IKE daemon answers our probes there.
        """
        waits_ns = {True: [0], False: [0]}
        for name in self._before_us(known):
            waits_ns[self._peers.is_live(name)].append(2 * self._peers.round_trip_ns(name) + _MARGIN_NS)
        return sum(waits_ns[True]) + max(waits_ns[False])

    def _before_us(self, known: ServiceAddress) -> tuple[GatewayName, ...]:
        standbys = self.standbys_of(known)
        return standbys[: standbys.index(self._me.gateway)] if self._me.gateway in standbys else standbys
