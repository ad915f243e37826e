"""How service addresses come to this host, as the configuration says."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address

from gossipsa.config_table import ConfigTable
from gossipsa.core.settings import AddressSettings
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import IpAddress

KINDS = ("lan", "route", "command")
INTERFACE_CHARACTERS_MAX = 15


@dataclass(frozen=True, slots=True, kw_only=True)
class MeansSettings:
    """Settings of `[addresses]` that concern the host.

    Raises:
        ConfigurationError: they do not go together.
    """

    by: str = "lan"
    """`lan`: neighbours are told. `route`: a routing daemon announces it. `command`: a program moves it."""
    interface: str = ""
    """Which gets the addresses. Empty: on a LAN the one in whose network an address lies, for routes a dummy
    device of our own, and beside a command the loopback device."""
    command: tuple[str, ...] = ()
    """Program and first arguments; `take` or `leave`, and the address, follow."""
    command_timeout_s: float = 10.0
    """How long one run may take; 100 ms to 10 min."""
    command_attempts: int = 3
    """How often it is tried; 1 to 20."""
    linked: Mapping[IpAddress, tuple[IpAddress, ...]] = field(default_factory=dict, hash=False)
    """For each service address, addresses on other LANs that move together with it."""

    def __post_init__(self) -> None:
        if self.by not in KINDS:
            raise ConfigurationError(f'by is "{self.by}", but must be one of {", ".join(KINDS)}')
        if len(self.interface) > INTERFACE_CHARACTERS_MAX or "/" in self.interface:
            raise ConfigurationError(f'interface: "{self.interface}" is no name of an interface')
        if self.by == "command" and not self.command:
            raise ConfigurationError('by = "command" needs a command')
        if self.command and self.by != "command":
            raise ConfigurationError(f'a command is of no use with by = "{self.by}"')
        if self.linked and self.by != "lan":
            raise ConfigurationError(f'linked addresses need by = "lan", not by = "{self.by}"')
        if not 0.1 <= self.command_timeout_s <= 600.0:
            raise ConfigurationError("command_timeout_ms must be 100 to 600000")
        if not 1 <= self.command_attempts <= 20:
            raise ConfigurationError("command_attempts must be 1 to 20")


def take_linked(table: ConfigTable, service: AddressSettings) -> dict[IpAddress, tuple[IpAddress, ...]]:
    """Read `linked` from the table `[addresses]`. Raises ConfigurationError."""
    values = table.take("linked", dict, {})
    entries = ConfigTable(values, file=table.file, path=f"{table.path}.linked")
    links: dict[IpAddress, tuple[IpAddress, ...]] = {}
    seen: set[IpAddress] = set()
    for key in values:
        try:
            address = ip_address(key)
        except ValueError:
            raise entries.error(
                key, 'is not an IP address; quote the key, as in "192.0.2.100" = ["10.0.0.100"]'
            ) from None
        if not service.can_hold(address):
            raise entries.error(key, "is not a service address; add it to `own` or `takes`")
        links[address] = entries.take_addresses(key, ())
        for linked in links[address]:
            if service.can_hold(linked):
                raise entries.error(
                    key, f"{linked} is itself a service address; remove it from `own` and `takes`"
                )
            if linked in seen:
                raise entries.error(key, f"{linked} is linked twice; it can follow only one service address")
            seen.add(linked)
    return links
