"""Service addresses that a routing daemon announces, for gateways that share no LAN.

The address goes on a dummy device, with a route of gossipsa's protocol number. The route's metric decreases
each time the address moves, so that routers can prefer the newer announcement. A dead gateway's announcement
remains until its neighbours' hold timers expire.
"""

from collections.abc import Iterable

from gossipsa.backends.addresses.host import HostAddresses, PlacedAddress, interface_index, metric_of
from gossipsa.identifiers import Epoch, IpAddress

DEVICE = "gossipsa"


class RouteBackend:
    """The `AddressBackend` for `by = "route"`.

    Args:
        interface: the interface's name; empty to create a dummy device.
        protocol, table: the routing protocol number and routing table of the routes.
    """

    announced_after_s: tuple[float, ...] = ()

    def __init__(self, host: HostAddresses, *, interface: str, protocol: int, table: int) -> None:
        self._host = host
        self._name = interface
        self._protocol = protocol
        self._table = table
        self._held: set[IpAddress] = set()

    async def take(self, address: IpAddress, epoch: Epoch) -> None:
        if not self._name:
            await self._host.make_device(DEVICE)
        index = interface_index(self._name or DEVICE)
        metric = metric_of(epoch)
        async with self._host.adding(address, index, epoch):
            await self._host.route(address, index, protocol=self._protocol, table=self._table, metric=metric)
        self._held.add(address)

    async def leave(self, address: IpAddress) -> None:
        self._held.discard(address)
        # Withdraw the route first, so that packets still arriving meanwhile are answered.
        await self._host.unroute(address, protocol=self._protocol, table=self._table)
        await self._host.remove(address)

    async def announce(self, address: IpAddress) -> None:
        """Do nothing: the routing daemon announces the route."""

    async def there(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        """An address that was taken or found before counts only with its route, so it is taken again."""
        found = [
            placed
            for placed in await self._host.among(candidates)
            if placed.address not in self._held
            or await self._host.is_routed(placed, protocol=self._protocol, table=self._table)
        ]
        self._held.update(placed.address for placed in found)
        return tuple(found)
