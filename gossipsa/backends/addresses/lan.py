"""Service addresses on a shared LAN: adds them to an interface, and announces them by ARP or NDP."""

from __future__ import annotations

from collections.abc import Iterable

from gossipsa.backends.addresses.host import HostAddresses, PlacedAddress, has_interface, interface_index
from gossipsa.backends.addresses.neighbours import announce
from gossipsa.identifiers import Epoch, IpAddress


class LanBackend:
    """The `AddressBackend` for `by = "lan"`.

    Args:
        interface: the interface's name; empty to use the one whose network contains the address.
    """

    announced_after_s: tuple[float, ...] = (0.1, 0.3, 1.0, 3.0, 10.0)
    """Announcements can be lost, and the previous host may still refresh the neighbours' caches."""

    def __init__(self, host: HostAddresses, *, interface: str) -> None:
        self._host = host
        self._name = interface
        self._interfaces: dict[IpAddress, int] = {}

    async def take(self, address: IpAddress, epoch: Epoch) -> None:
        index = await self._find(address)
        async with self._host.adding(address, index, epoch):
            announce(address, index)
        self._interfaces[address] = index

    async def leave(self, address: IpAddress) -> None:
        self._interfaces.pop(address, None)
        await self._host.remove(address)

    async def announce(self, address: IpAddress) -> None:
        index = self._interfaces.get(address)
        if index is not None:
            announce(address, index)

    async def there(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        found = await self._host.among(candidates)
        self._interfaces.update((placed.address, placed.interface) for placed in found)
        return found

    async def _find(self, address: IpAddress) -> int:
        known = self._interfaces.get(address)
        # A network manager may have created the interface again, with a new index.
        if known is not None and has_interface(known):
            return known
        if self._name:
            return interface_index(self._name)
        return await self._host.interface_towards(address)
