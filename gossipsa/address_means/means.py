"""What holds service addresses on this host."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from gossipsa.address_means.command import Command
from gossipsa.address_means.host import HostAddresses, PlacedAddress
from gossipsa.address_means.lan import Lan
from gossipsa.address_means.linked import LinkedLan
from gossipsa.address_means.route import Route
from gossipsa.address_means.settings import MeansSettings
from gossipsa.identifiers import Epoch, IpAddress


class AddressMeans(Protocol):
    """One way in which addresses come to a host."""

    announced_after_s: tuple[float, ...]
    """When the network is told again, in seconds after an address was taken."""

    async def take(self, address: IpAddress, epoch: Epoch) -> None:
        """Hold it, if it is not held yet, and tell the network. Raises GossipsaError."""

    async def leave(self, address: IpAddress) -> None:
        """Give it up, if it is there. Raises GossipsaError."""

    async def announce(self, address: IpAddress) -> None:
        """Tell the network once more. Raises GossipsaError."""

    async def there(self, candidates: Iterable[IpAddress]) -> tuple[PlacedAddress, ...]:
        """Those of these addresses that the host has already. Raises GossipsaError."""


def open_means(settings: MeansSettings, host: HostAddresses, *, protocol: int, table: int) -> AddressMeans:
    """The one that the configuration asks for.

    Args:
        protocol, table: of routes that gossipsa makes.
    """
    match settings.by:
        case "route":
            return Route(host, interface=settings.interface, protocol=protocol, table=table)
        case "command":
            return Command(
                host,
                interface=settings.interface,
                command=settings.command,
                timeout_s=settings.command_timeout_s,
                attempts=settings.command_attempts,
            )
        case _ if settings.linked:
            return LinkedLan(host, interface=settings.interface, links=settings.linked)
        case _:
            return Lan(host, interface=settings.interface)
