"""The service addresses that this gateway has heard of."""

from collections.abc import Iterator

from gossipsa.core.addresses.address import ServiceAddress
from gossipsa.core.addresses.states import AddressState
from gossipsa.core.model.settings import AddressSettings
from gossipsa.identifiers import GatewayName, IpAddress

_KNOWN_MAX = 16_384
"""More addresses than any mesh has. Further ones are not stored."""


class AddressTable:
    """Maps each known service address to its state. All addresses of a group share one state."""

    def __init__(self, settings: AddressSettings) -> None:
        self._first = {each: group[0] for group in settings.groups for each in group}
        self._known: dict[IpAddress, ServiceAddress] = {}

    def __iter__(self) -> Iterator[ServiceAddress]:
        return iter(tuple(self._known.values()))

    def __contains__(self, address: object) -> bool:
        return isinstance(address, IpAddress) and self.first(address) in self._known

    def __getitem__(self, address: IpAddress) -> ServiceAddress:
        return self._known[self.first(address)]

    def get(self, address: IpAddress) -> ServiceAddress | None:
        return self._known.get(self.first(address))

    def first(self, address: IpAddress) -> IpAddress:
        """The address that stands for an address's group."""
        return self._first.get(address, address) if self._first else address

    def meet(self, address: IpAddress) -> ServiceAddress:
        """Return the state of an address, and create it if the address is new."""
        address = self.first(address)
        known = self._known.get(address)
        if known is None:
            known = ServiceAddress(address)
            if len(self._known) < _KNOWN_MAX:
                self._known[address] = known
        return known

    def held(self) -> list[ServiceAddress]:
        """The addresses that this gateway holds."""
        return [known for known in self._known.values() if known.state is AddressState.HELD]

    def held_by(self, name: GatewayName) -> list[ServiceAddress]:
        """The addresses that the named gateway holds."""
        return [known for known in self._known.values() if name in known.claims and known.holder == name]
