"""Address groups for `by = "route"` and `by = "command"`, which move each address by the same method."""

import logging
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

import trio

from gossipsa.backends.addresses.host import PlacedAddress
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import BOOT_ID_BYTES, BootId, Epoch, IpAddress
lazy from gossipsa.backends.addresses.backend import AddressBackend

logger = logging.getLogger(__name__)


class LinkedAddresses:
    """Implements `AddressBackend` for service addresses that have linked addresses.

    A linked address is added after its service address and removed before it. A daemon that is killed
    halfway therefore never leaves one behind on its own.

    Args:
        service, linked: the backends that move each kind of address.
        links: the linked addresses of each service address.
    """

    def __init__(
        self, service: AddressBackend, linked: AddressBackend, links: Mapping[IpAddress, Sequence[IpAddress]]
    ) -> None:
        self.announced_after_s = service.announced_after_s
        self._service = service
        self._linked = linked
        self._links = links
        self._warned_of: set[IpAddress] = set()
        self._changing: defaultdict[IpAddress, trio.Lock] = defaultdict(trio.Lock)

    async def take(self, address: IpAddress, epoch: Epoch) -> None:
        async with self._changing[address]:
            was_here = await self._service.there((address,))
            await self._service.take(address, epoch)
            try:
                await self._take_linked(address, epoch)
            except GossipsaError:
                # The next standby takes over. An address that was already here has clients, and stays.
                if not was_here:
                    await self._remove(address)
                raise

    async def _take_linked(self, address: IpAddress, epoch: Epoch) -> None:
        for linked in self._links.get(address, ()):
            await self._linked.take(linked, epoch)

    async def leave(self, address: IpAddress) -> None:
        async with self._changing[address]:
            await self._remove(address)

    async def announce(self, address: IpAddress) -> None:
        await self._service.announce(address)
        for linked in self._links.get(address, ()):
            await self._linked.announce(linked)

    async def there(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        """Return the service addresses that the host has, and restore their missing linked addresses."""
        found = await self._service.there(candidates)
        for placed in found:
            if placed.address in self._links:
                async with self._changing[placed.address]:
                    # The service address may have left meanwhile.
                    if await self._service.there((placed.address,)):
                        await self._restore(placed)
        return found

    async def _restore(self, placed: PlacedAddress) -> None:
        wanted = self._links.get(placed.address, ())
        present = {each.address for each in await self._linked.there(wanted)}
        self._warned_of -= present
        for linked in wanted:
            if linked not in present:
                try:
                    await self._linked.take(linked, Epoch(placed.counter, BootId(bytes(BOOT_ID_BYTES))))
                except GossipsaError as error:
                    if linked not in self._warned_of:
                        self._warned_of.add(linked)
                        logger.warning("cannot restore %s, linked to %s: %s", linked, placed.address, error)

    async def _remove(self, address: IpAddress) -> None:
        for linked in self._links.get(address, ()):
            await self._linked.leave(linked)
        await self._service.leave(address)
