"""Starts elections for service addresses that no gateway holds.

The home gateway stands for its address at once. A standby does so if the last holder has lost the address, or
if the home gateway is missing or drained, as when only the standby returns from a power cut.
"""

from collections.abc import Callable

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.election import Election
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.addresses.priority import AddressPriority
from gossipsa.core.addresses.states import OURS, AddressEvent, AddressState
from gossipsa.identifiers import IpAddress

_PASSING_NS = 5_000_000_000
_HOME_FIRST_NS = 10_000_000_000
"""How long standbys leave an address to its home gateway, which may be starting."""


class Vacancies(AddressComponent):
    """Decides when this gateway stands for an address without a holder.

    Args:
        fire: applies an event to an address's state machine, at a time in nanoseconds.
    """

    def __init__(
        self,
        shared: AddressDependencies,
        *,
        election: Election,
        priority: AddressPriority,
        fire: Callable[[ServiceAddress, AddressEvent, int], None],
    ) -> None:
        super().__init__(shared)
        self._election = election
        self._priority = priority
        self._fire = fire
        self.passing_ns = max(_PASSING_NS, self._settings.taking_ns)
        """How long an address may be without a holder during a planned move."""
        self._homeless_ns: dict[IpAddress, int] = {}
        """Since when each address has had neither a holder nor a home gateway that could take it."""

    def review(self, *, now_ns: int) -> None:
        """Call once a second, after all holders have had time to advertise their addresses."""
        for address in self._settings.own:
            known = self._known.meet(address)
            if not any(map(self._peers.is_live, known.claims)):
                self._stand_for(known, now_ns)
        for known in self._known:
            # mark: address-left-to-next-standby
            if known.state is AddressState.ELSEWHERE and self._is_left_to_us(known, now_ns):
                self._stand_for(known, now_ns)
        self._review_homeless(now_ns)

    def _review_homeless(self, now_ns: int) -> None:
        homes = self._standbys.homes()
        for address in dict.fromkeys((*homes, *self._settings.named)):
            if address in self._settings.own or not self._settings.can_hold(address):
                continue
            known, home = self._known.meet(address), homes.get(address)
            if known.claims or known.state in OURS:
                self._homeless_ns.pop(address, None)
            elif home is None or not self._standbys.is_ready(home, address):
                since_ns = self._homeless_ns.setdefault(address, now_ns)
                if now_ns - since_ns >= max(_HOME_FIRST_NS, 0 if known.left_ns is None else self.passing_ns):
                    self._stand_for(known, now_ns)
            elif self._homeless_ns.pop(address, None) is not None and known.state is AddressState.WATCHED:
                self._fire(known, AddressEvent.WELL, now_ns)

    def _is_left_to_us(self, known: ServiceAddress, now_ns: int) -> bool:
        """True if it is our turn for an address that its holder lost, as in a reboot too quick to detect."""
        if known.left_ns is None or not self._priority.has_one(known):
            return False
        return now_ns >= known.left_ns + self.passing_ns + self._priority.wait_ns(known)

    def _stand_for(self, known: ServiceAddress, now_ns: int) -> None:
        if known.state is AddressState.ELSEWHERE:
            self._election.doubt(known, self._me.gateway, now_ns)
            known.is_dead = True
            known.turn_ns = now_ns
