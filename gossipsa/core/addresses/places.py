"""Where the clients of a service address are served: what takeovers ask."""

from __future__ import annotations

from collections.abc import Callable

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.addresses.paths import PathProbes
from gossipsa.core.addresses.priority import AddressPriority
from gossipsa.core.addresses.states import OURS, AddressState
from gossipsa.core.model.address_messages import HoldReason
from gossipsa.identifiers import GatewayName, IpAddress

_CONTESTED_NS = 1_000_000_000
"""So long a claim counts of a gateway that has yet to be seen alive."""


class AddressPlaces(AddressComponent):
    """Looks at what is known, and changes nothing.

    Args:
        can_take: True if we could take an address now.
        entropy: returns that many unpredictable bytes.

    Attributes:
        paths: from addresses that are here to clients.
    """

    def __init__(
        self,
        shared: AddressDependencies,
        *,
        turns: AddressPriority,
        can_take: Callable[[ServiceAddress], bool],
        entropy: Callable[[int], bytes],
    ) -> None:
        super().__init__(shared)
        self._priority = turns
        self._can_take = can_take
        self._now_ns = 0
        self.paths = PathProbes(
            is_here=self._is_here_alone, is_nowhere_else=self._are_all_in_sight, entropy=entropy
        )

    def advance(self, now_ns: int) -> None:
        """What time it is."""
        self._now_ns = now_ns
        self.paths.advance(now_ns)

    def is_here(self, address: IpAddress) -> bool:
        """True if the host has it: what is sent from it may be answered here."""
        known = self._known.get(address)
        return known is not None and known.state is AddressState.HELD

    def _is_here_alone(self, address: IpAddress) -> bool:
        """False while another gateway has it too: an answer to us might go there, and cost the client its
        IKE_SA. One of the two gives it up in a moment."""
        if not self.is_here(address):
            return False
        known = self._known[address]
        return not any(
            # mark: address-has-two-holders
            self._peers.is_live(name) or self._now_ns - known.heard_ns[name] < _CONTESTED_NS
            for name in known.claims
        )

    def _are_all_in_sight(self, address: IpAddress) -> bool:
        """True if whoever has it too would have said so. Who began anew cannot tell who is missing."""
        known = self._known[address]
        if known.reason is HoldReason.FOUND and known.was_left_here:
            return False
        return all(map(self._peers.is_alive, self._takers.able(address)))

    def is_served_here(self, address: IpAddress) -> bool:
        """True if its clients are ours to take: it is here, or will be in a moment."""
        known = self._known.get(address)
        if known is None:
            return False
        is_next = known.is_dead and self._can_take(known) and self._priority.is_first(known)
        return known.state in OURS or (known.state in (AddressState.WATCHED, AddressState.ASKED) and is_next)

    def is_served_elsewhere(self, address: IpAddress) -> bool:
        """True if another gateway that lives has it, or would take it."""
        known = self._known.get(address)
        if known is None or self.is_served_here(address):
            return False
        others = (known.rival, *known.claims, *self._priority.takers_of(known))
        return any(name and name != self._me.gateway and self._peers.is_live(name) for name in others)

    def could_be_here(self, address: IpAddress) -> bool:
        """True for a service address that we would take if its holder died."""
        return address in self._known and self._settings.can_hold(address)

    def is_service_address(self, address: IpAddress) -> bool:
        """True if it moves with its clients."""
        return address in self._known

    def moves_with_clients(self, address: IpAddress) -> bool:
        """True if it is here, and others can take it: its clients need not be moved one by one."""
        return self.is_here(address) and bool(self._takers.order(address))

    def first_standby(self, address: IpAddress) -> GatewayName | None:
        """The gateway that would get a service address if this one died; None if it would not move."""
        return next(iter(self._takers.order(address)), None) if self.is_here(address) else None
