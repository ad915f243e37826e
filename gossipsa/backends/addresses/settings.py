"""The settings for how this host attracts the traffic of its service addresses."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from gossipsa._input.config_table import ConfigTable
from gossipsa._input.setting_checks import SettingError, check_range
from gossipsa._input.spellings import host_address
from gossipsa.core.model.settings import AddressSettings
from gossipsa.identifiers import IpAddress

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
    nat: Mapping[IpAddress, tuple[IpAddress, ...]] = field(default_factory=dict, hash=False)
    """For each service address, the addresses to which your NAT rules translate its clients. They move with
    the service address, by the same method, so that translated connections survive a failover. Example: `{
    "192.0.2.100" = ["192.0.2.110"] }`."""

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
        linked = {address for each in self.linked.values() for address in each}
        if both := [address for each in self.nat.values() for address in each if address in linked]:
            raise SettingError("nat", f"{both[0]} is in `linked` too, which already allows NAT; remove it")
        check_range("command_timeout_s", self.command_timeout_s, 0.1, 600.0)
        check_range("command_attempts", self.command_attempts, 1, 20)

    @property
    def companions(self) -> dict[IpAddress, tuple[IpAddress, ...]]:
        """For each service address, all addresses that move with it: linked ones and NAT addresses."""
        return {
            each: (*self.linked.get(each, ()), *self.nat.get(each, ()))
            for each in {**self.linked, **self.nat}
        }


def take_linked(
    table: ConfigTable, service: AddressSettings, *, key: str = "linked"
) -> dict[IpAddress, tuple[IpAddress, ...]]:
    """Read `linked` or `nat` from the table `[addresses]`. Raises ConfigurationError."""
    values = table.take(key, dict, {})
    entries = ConfigTable(values, file=table.file, path=f"{table.path}.{key}")
    links: dict[IpAddress, tuple[IpAddress, ...]] = {}
    seen: set[IpAddress] = set()
    for name in values:
        try:
            address = host_address(name)
        except ValueError:
            raise entries.error(
                name, 'is not an IP address; quote the key, as in "192.0.2.100" = ["10.0.0.100"]'
            ) from None
        if not service.can_hold(address):
            raise entries.error(name, "is not a service address; add it to `own` or `takes`")
        if address in links:
            raise entries.error(name, f"{address} has two entries; merge them")
        links[address] = entries.take_addresses(name, ())
        for linked in links[address]:
            if service.can_hold(linked):
                raise entries.error(
                    name, f"{linked} is itself a service address; remove it from `own` and `takes`"
                )
            if linked in seen:
                raise entries.error(name, f"{linked} is linked twice; it can follow only one service address")
            seen.add(linked)
    return links
