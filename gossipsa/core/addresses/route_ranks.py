"""Decides how strongly a routed address is announced while its holder may be the one that is cut off.

A site that has lost its provider cannot tell that from the death of the other site, and takes its addresses.
An address therefore counts as unproven until a client's packet arrives there, or the mesh shows that this
gateway is not cut off. Two things follow:

- The driver gives the address's pools their metric only once it is proven. No reply needs them earlier.
- The address itself needs its metric at once, or a dead holder's route would keep all clients away. It is
  demoted only if a tracked route is missing too. It then loses to the route of any other holder, and still
  draws the clients once there is none.
"""

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.addresses.places import AddressPlaces
from gossipsa.core.model.address_messages import HoldReason
from gossipsa.core.model.effects import AddressesProven, TakeAddress
from gossipsa.core.model.inputs import RoutesTracked
from gossipsa.identifiers import Epoch, IpAddress

_ARRIVING_NS = 5_000_000_000
"""How long the clients have to arrive although a tracked route is missing. The check may be wrong."""


class RouteRanks(AddressComponent):
    """Tracks which of the routed addresses on this host are unproven, and which of those are demoted."""

    def __init__(self, shared: AddressDependencies, *, places: AddressPlaces) -> None:
        super().__init__(shared)
        self._places = places
        self._unproven: dict[IpAddress, ServiceAddress] = {}
        self._demoted: set[IpAddress] = set()
        self._from_boot: set[IpAddress] = set()
        """Found with the worst metric, as `addresses boot` adds them. A cut-off site's routes would tie."""
        self._proven: frozenset[IpAddress] = frozenset()
        self._told = self._proven
        self._lacks_route: bool | None = None
        """None until the driver has reported it."""
        self._was_offline = False
        """True if a tracked route has been missing since the last contact with another site."""

    def announced_epoch(self, known: ServiceAddress) -> Epoch:
        """Return the epoch that gives an address's route its metric."""
        return Epoch(0, known.epoch.boot) if known.address in self._demoted else known.epoch

    def track(self, event: RoutesTracked) -> None:
        self._lacks_route, self._clients.with_ikev1 = event.is_missing, event.with_ikev1

    def taking(self, known: ServiceAddress) -> None:
        """Keep a move within a site that is offline from outbidding the other site.

        The sender has withdrawn its route, so the address needs no better metric.
        """
        if self._was_offline and known.reason is HoldReason.PASSED and not self._is_in_contact(known):
            self._demoted.add(known.address)

    def came(self, known: ServiceAddress) -> None:
        if not self._places.is_in_one_place:
            self._unproven[known.address] = known
            if known.reason is HoldReason.FOUND and not known.was_left_here:
                self._from_boot.add(known.address)
            if known.reason is not HoldReason.FOUND and self._is_in_contact(known):
                self.prove(known.address)

    def left(self, address: IpAddress) -> None:
        self._unproven.pop(address, None)
        self._demoted.discard(address)
        self._from_boot.discard(address)
        self._proven = self._proven.difference(self._settings.members(address))

    def prove(self, address: IpAddress) -> None:
        """Give an address and its pools the metric of its epoch, unless they have it."""
        if (known := self._unproven.pop(address, None)) is None:
            return
        self._proven = self._proven.union(self._settings.members(address))
        if address in self._demoted:
            self._demoted.remove(address)
            self._outbox.do(TakeAddress(address=address, epoch=known.epoch))

    def finish(self) -> None:
        """At the end of a run, prove the addresses that a client has reached, and tell the driver."""
        for address in tuple(self._unproven):
            members = self._settings.members(address)
            if any(map(self._places.is_reached, members)) or self._clients.is_used(address):
                self.prove(address)
        if self._lacks_route is not None and self._told != self._proven:
            self._told = self._proven
            for address in sorted(self._from_boot & self._proven, key=str):
                self._from_boot.remove(address)
                self._outbox.do(TakeAddress(address=address, epoch=self._known[address].epoch))
            self._outbox.do(AddressesProven(addresses=self._proven))

    def review(self, *, has_heard_all: bool, now_ns: int) -> None:
        """Call once a second.

        Args:
            has_heard_all: all live holders have had time to advertise their addresses.
        """
        is_alone = not self._reaches_another_site()
        self._was_offline = is_alone and (self._was_offline or bool(self._lacks_route))
        for address, known in tuple(self._unproven.items()):
            is_overdue = now_ns >= known.since_ns + _ARRIVING_NS and address not in self._demoted
            if has_heard_all and not is_alone and not known.claims:
                self.prove(address)
            elif is_overdue and is_alone and self._lacks_route:
                self._demoted.add(address)
                self._outbox.do(TakeAddress(address=address, epoch=self.announced_epoch(known)))

    def _is_in_contact(self, known: ServiceAddress) -> bool:
        return self._reaches_another_site() or not self._places.has_missing_standby(known.address)

    def _reaches_another_site(self) -> bool:
        peers = self._peers
        return any(peers.is_alive(name) and self._peers.separation(name) for name in peers.live())
