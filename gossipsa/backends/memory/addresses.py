"""Service addresses of the in-memory kernel. They are sockets, so the host's interfaces stay untouched."""

from collections.abc import Iterable

from gossipsa.backends.addresses.settings import AddressBackendSettings
from gossipsa.backends.memory.kernel import MemoryKernel
from gossipsa.backends.programs import run_program
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import Epoch, IpAddress
lazy from gossipsa.backends.addresses.host import PlacedAddress


class MemoryBackend:
    """The `AddressBackend` of the demo. It runs `command`, if there is one, once for each change."""

    announced_after_s: tuple[float, ...] = ()

    def __init__(self, kernel: MemoryKernel, settings: AddressBackendSettings) -> None:
        self._kernel = kernel
        self._settings = settings

    async def take(self, address: IpAddress, epoch: Epoch) -> None:
        await self._run("take", str(address), str(epoch.counter))
        self._kernel.add_address(address)

    async def leave(self, address: IpAddress) -> None:
        await self._run("leave", str(address))
        self._kernel.remove_address(address)

    async def announce(self, address: IpAddress) -> None:
        """Do nothing: unlike a gratuitous ARP, binding a socket cannot get lost."""

    async def listed(self) -> list[IpAddress]:
        """The addresses that an earlier instance has left: none, because sockets end with their process."""
        return []

    async def there(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        if not (held := list(filter(self._kernel.has_address, candidates))):
            return ()
        return tuple(PlacedAddress(address, interface=0, has_network=False, metric=0) for address in held)

    async def _run(self, *arguments: str) -> None:
        command, timeout_s = self._settings.command, self._settings.command_timeout_s
        if command and (reason := await run_program((*command, *arguments), timeout_s=timeout_s)):
            raise GossipsaError(f"{command[0]} {' '.join(arguments)}: {reason}")
