"""The service addresses that this gateway has heard of."""

from __future__ import annotations

from collections.abc import Iterator

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.states import AddressState
from gossipsa.identifiers import GatewayName, IpAddress

_KNOWN_MAX = 16_384
"""More than a mesh has: those beyond are ignored."""


class AddressTable:
    """By address."""

    def __init__(self) -> None:
        self._known: dict[IpAddress, ServiceAddress] = {}

    def __iter__(self) -> Iterator[ServiceAddress]:
        return iter(tuple(self._known.values()))

    def __contains__(self, address: object) -> bool:
        return address in self._known

    def __getitem__(self, address: IpAddress) -> ServiceAddress:
        return self._known[address]

    def get(self, address: IpAddress) -> ServiceAddress | None:
        return self._known.get(address)

    def meet(self, address: IpAddress) -> ServiceAddress:
        """One that somebody speaks of, known or not."""
        known = self._known.get(address)
        if known is None:
            known = ServiceAddress(address)
            if len(self._known) < _KNOWN_MAX:
                self._known[address] = known
        return known

    def held(self) -> list[ServiceAddress]:
        """Those that are here."""
        return [known for known in self._known.values() if known.state is AddressState.HELD]

    def held_by(self, name: GatewayName) -> list[ServiceAddress]:
        """Those of which another gateway is the holder."""
        return [known for known in self._known.values() if name in known.claims and known.holder == name]
