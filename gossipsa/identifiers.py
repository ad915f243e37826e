"""Basic types shared by all packages: identifiers of gateways, instances and clients, epochs and
endpoints."""

from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import TYPE_CHECKING, Annotated, NewType

import msgspec
from msgspec import Meta

BOOT_ID_BYTES = 16
CLIENT_ID_BYTES = 16
IKE_SPI_BYTES = 8
EPOCH_COUNTER_MAX = 1 << 62
"""Far above what takeovers reach, and still a MessagePack integer."""

GatewayName = NewType("GatewayName", str)
"""A gateway's name, chosen by the operator: unique in the mesh, 1 to 64 characters."""

BootId = NewType("BootId", bytes)
"""An instance ID: 16 random bytes, chosen at every start of the daemon."""

ClientId = NewType("ClientId", bytes)
"""A client's ID: 16 bytes that stay the same across rekeys and failovers."""

# Types for message fields. The decoder enforces the bounds, so invalid values never reach the core.
SentName = Annotated[GatewayName, Meta(min_length=1, max_length=64)]
SentBoot = Annotated[BootId, Meta(min_length=BOOT_ID_BYTES, max_length=BOOT_ID_BYTES)]
SentClient = Annotated[ClientId, Meta(min_length=CLIENT_ID_BYTES, max_length=CLIENT_ID_BYTES)]

U16 = Annotated[int, Meta(ge=0, lt=1 << 16)]
U32 = Annotated[int, Meta(ge=0, lt=1 << 32)]
U64 = Annotated[int, Meta(ge=0)]
"""Needs no upper bound, because MessagePack has no larger integers."""
UNIX_MS_MAX = 1 << 42
"""In the year 2109."""
UnixMs = Annotated[int, Meta(ge=0, le=UNIX_MS_MAX)]

if TYPE_CHECKING:
    IpAddress = IPv4Address | IPv6Address
else:
    # The codec needs a single class at run time, so use the nearest common base class.
    IpAddress = next(base for base in IPv4Address.__mro__ if issubclass(IPv6Address, base))


type IpNetwork = IPv4Network | IPv6Network


class Secret(bytes):
    """Key material. Its str and repr show only the length, so it cannot leak through a containing value."""

    __slots__ = ()

    def __repr__(self) -> str:
        return f"<secret {len(self)} B>"

    __str__ = __repr__


class Endpoint(msgspec.Struct, frozen=True, array_like=True, order=False, gc=False):
    """A UDP endpoint."""

    address: IpAddress
    port: U16

    def __str__(self) -> str:
        return f"[{self.address}]:{self.port}" if self.address.version == 6 else f"{self.address}:{self.port}"


class GatewayInstance(msgspec.Struct, frozen=True, array_like=True, order=True, gc=False):
    """One instance of one gateway. Lanes are granted to instances, and instances acknowledge records."""

    gateway: SentName
    boot: SentBoot

    def __str__(self) -> str:
        return f"{self.gateway}/{self.boot.hex()[:8]}"


class Epoch(msgspec.Struct, frozen=True, array_like=True, order=True, gc=False):
    """Identifies one period of ownership. The higher counter wins, and the instance ID breaks ties."""

    counter: Annotated[int, Meta(ge=0, le=EPOCH_COUNTER_MAX)]
    boot: SentBoot

    @classmethod
    def above(cls, counter: int, boot: BootId) -> Epoch:
        """Return an epoch of `boot` above `counter`, capped at EPOCH_COUNTER_MAX so that peers can
        decode it."""
        return cls(min(counter + 1, EPOCH_COUNTER_MAX), boot)

    def __str__(self) -> str:
        return f"{self.counter}.{self.boot.hex()[:8]}"
