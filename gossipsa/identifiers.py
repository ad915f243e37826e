"""Names and numbers that identify gateways, their boots, clients and ownership."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import TYPE_CHECKING, Annotated, NewType

import msgspec
from msgspec import Meta

BOOT_ID_BYTES = 16
CLIENT_ID_BYTES = 16
SPI_BYTES = 4
IKE_SPI_BYTES = 8
EPOCH_COUNTER_MAX = 1 << 62
"""Far above what takeovers reach, and still a MessagePack integer."""

GatewayName = NewType("GatewayName", str)
"""The operator's name of a gateway, unique in the mesh, 1 to 64 characters."""

BootId = NewType("BootId", bytes)
"""16 random bytes drawn at every start of the daemon."""

ClientId = NewType("ClientId", bytes)
"""16 bytes that stay with a client through rekeys and moves."""

# As they travel. Bounds hold for what is decoded: whatever does not keep them never gets into the core.
SentName = Annotated[GatewayName, Meta(min_length=1, max_length=64)]
SentBoot = Annotated[BootId, Meta(min_length=BOOT_ID_BYTES, max_length=BOOT_ID_BYTES)]
SentClient = Annotated[ClientId, Meta(min_length=CLIENT_ID_BYTES, max_length=CLIENT_ID_BYTES)]

U16 = Annotated[int, Meta(ge=0, lt=1 << 16)]
U32 = Annotated[int, Meta(ge=0, lt=1 << 32)]
U64 = Annotated[int, Meta(ge=0)]
"""MessagePack has no greater integers."""

if TYPE_CHECKING:
    IpAddress = IPv4Address | IPv6Address
else:
    # One class at run time, so that the codec can ask for it: the nearest one that both are derived from.
    IpAddress = next(base for base in IPv4Address.__mro__ if issubclass(IPv6Address, base))


IpNetwork = IPv4Network | IPv6Network


class Secret(bytes):
    """Key material. Prints as its length only, whatever it is nested in."""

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


class Holder(msgspec.Struct, frozen=True, array_like=True, order=True, gc=False):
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
        """The next epoch of `boot`. Stays one that can travel, wherever somebody drove the counter."""
        return cls(min(counter + 1, EPOCH_COUNTER_MAX), boot)

    def __str__(self) -> str:
        return f"{self.counter}.{self.boot.hex()[:8]}"
