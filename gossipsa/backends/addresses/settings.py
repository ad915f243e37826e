"""The settings for how this host attracts the traffic of its service addresses."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address

from gossipsa.config_table import ConfigTable
from gossipsa.core.model.settings import AddressSettings
from gossipsa.identifiers import IpAddress
from gossipsa.setting_checks import SettingError, check_range

KINDS = ("lan", "route", "command")
INTERFACE_CHARACTERS_MAX = 15


@dataclass(frozen=True, slots=True, kw_only=True)
class AddressBackendSettings:
    """Settings of `[addresses]` that concern the host.

    Raises:
        ConfigurationError: the settings contradict each other.
    """

    by: str = "lan"
    """How traffic follows a service address to this gateway. `"lan"`: gossipsa sends gratuitous ARP or
    neighbour advertisements, as VRRP does. `"route"`: gossipsa adds a route of `[kernel] routing_protocol`,
    which your routing daemon announces. `"command"`: gossipsa runs `command`, for example to call a cloud
    API."""
    interface: str = ""
    """The interface to which service addresses are added. If empty, `"lan"` uses the interface whose network
    contains the address, `"route"` uses a dummy device that gossipsa creates, and `"command"` uses the
    loopback device."""
    command: tuple[str, ...] = ()
    """For `by = "command"`: the program and its first arguments. gossipsa appends `take ADDRESS EPOCH` or
    `leave ADDRESS`."""
    command_timeout_s: float = 10.0
    """How long one run of `command` may take; 100 ms to 10 min."""
    command_attempts: int = 3
    """How many times `command` is run before the move counts as failed; 1 to 20."""
    linked: Mapping[IpAddress, tuple[IpAddress, ...]] = field(default_factory=dict, hash=False)
    """For each service address, addresses on other LANs that move with it, as in a keepalived sync group.
    Needs `by = "lan"`. Example: `{ "192.0.2.100" = ["10.0.0.100"] }`."""

    def __post_init__(self) -> None:
        if self.by not in KINDS:
            raise SettingError("by", f'is "{self.by}", but must be one of {", ".join(KINDS)}')
        if len(self.interface) > INTERFACE_CHARACTERS_MAX or "/" in self.interface:
            raise SettingError(
                "interface",
                f'"{self.interface}" is not an interface name; a name has at most '
                f'{INTERFACE_CHARACTERS_MAX} characters and no "/"',
            )
        if self.by == "command" and not self.command:
            raise SettingError("command", 'is missing; by = "command" needs a command that moves an address')
        if self.command and self.by != "command":
            raise SettingError(
                "command", f'is not used with by = "{self.by}"; remove it, or set by = "command"'
            )
        if self.linked and self.by != "lan":
            raise SettingError("linked", f'linked addresses need by = "lan", not by = "{self.by}"')
        check_range("command_timeout_s", self.command_timeout_s, 0.1, 600.0)
        check_range("command_attempts", self.command_attempts, 1, 20)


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
