"""Service addresses of gateways anywhere: a routing daemon announces the one that holds an address.

The address is on a dummy device, and a route of our protocol number leads there. Its metric falls with each
change of hands. So the routing daemon can say which of two announcements is the newer one: that of a gateway
that died lingers until its neighbours' hold timers end.
"""

from __future__ import annotations

from collections.abc import Iterable

from gossipsa.address_means.host import HostAddresses, PlacedAddress, interface_index, metric_of
from gossipsa.identifiers import Epoch, IpAddress

DEVICE = "gossipsa"


class Route:
    """Implements `AddressMeans`.

    Args:
        interface: by name; empty for a device of our own.
        protocol, table: of the routes.
    """

    announced_after_s: tuple[float, ...] = ()

    def __init__(self, host: HostAddresses, *, interface: str, protocol: int, table: int) -> None:
        self._host = host
        self._name = interface
        self._protocol = protocol
        self._table = table

    async def take(self, address: IpAddress, epoch: Epoch) -> None:
        if not self._name:
            await self._host.make_device(DEVICE)
        index = interface_index(self._name or DEVICE)
        metric = metric_of(epoch)
        async with self._host.adding(address, index, epoch):
            await self._host.route(address, index, protocol=self._protocol, table=self._table, metric=metric)

    async def leave(self, address: IpAddress) -> None:
        # The route first: what still comes is answered as long as anything does.
        await self._host.unroute(address, protocol=self._protocol, table=self._table)
        await self._host.remove(address)

    async def announce(self, address: IpAddress) -> None:
        """The routing daemon does it."""

    async def there(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        return await self._host.among(candidates)
