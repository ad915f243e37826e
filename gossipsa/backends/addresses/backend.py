"""The interface of the service address backends, and the function that selects one."""

from collections.abc import Iterable
from typing import Protocol

from gossipsa.backends.addresses.command import CommandBackend
from gossipsa.backends.addresses.group_routes import GROUP_PROTOCOL
from gossipsa.backends.addresses.host import HostAddresses, PlacedAddress
from gossipsa.backends.addresses.lan import LanBackend
from gossipsa.backends.addresses.linked import LinkedAddresses
from gossipsa.backends.addresses.route import RouteBackend
from gossipsa.backends.addresses.settings import AddressBackendSettings
from gossipsa.backends.addresses.unfinished import UnfinishedMoves
from gossipsa.identifiers import Epoch, IpAddress


class AddressBackend(Protocol):
    """A method of putting service addresses on this host and attracting their traffic."""

    announced_after_s: tuple[float, ...]
    """When to repeat the announcement, in seconds after an address was taken."""

    async def take(self, address: IpAddress, epoch: Epoch) -> None:
        """Add the address unless the host already has it, and announce it. Raises GossipsaError."""

    async def leave(self, address: IpAddress) -> None:
        """Remove the address if the host has it. Raises GossipsaError."""

    async def announce(self, address: IpAddress) -> None:
        """Repeat the announcement of an address. Raises GossipsaError."""

    async def there(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        """Return the candidates that the host already has. Raises GossipsaError."""


def open_backend(
    settings: AddressBackendSettings,
    host: HostAddresses,
    *,
    protocol: int,
    table: int,
    unfinished: UnfinishedMoves | None = None,
) -> AddressBackend:
    """Create the backend that the settings select.

    Args:
        protocol, table: the routing protocol number and routing table for gossipsa's routes.
        unfinished: see `CommandBackend`.
    """
    backend: AddressBackend
    match settings.by:
        case "route":
            backend = RouteBackend(host, interface=settings.interface, protocol=protocol, table=table)
        case "command":
            backend = CommandBackend(
                host,
                interface=settings.interface,
                command=settings.command,
                timeout_s=settings.command_timeout_s,
                attempts=settings.command_attempts,
                unfinished=unfinished,
            )
        case _:
            other = GROUP_PROTOCOL + 1 if protocol == GROUP_PROTOCOL else GROUP_PROTOCOL
            return LanBackend(host, interface=settings.interface, groups=settings.groups, protocol=other)
    return LinkedAddresses(backend, backend, settings.companions) if settings.companions else backend
