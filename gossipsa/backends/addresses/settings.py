"""The settings for how this host attracts the traffic of its service addresses."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_network

from gossipsa.backends.addresses.groups import AddressGroup, GroupRoute, Member
from gossipsa.config_files.config_table import ConfigTable
from gossipsa.config_files.setting_checks import SettingError, check_range
from gossipsa.config_files.spellings import host_address
from gossipsa.core.model.address_messages import ADDRESSES_MAX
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
    """For `by = "command"`: the program and its first arguments. gossipsa appends `take ADDRESS EPOCH`,
    `finish ADDRESS EPOCH` or `leave ADDRESS`."""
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
    group: tuple[AddressGroup, ...] = ()
    """Addresses that move together, as in a keepalived sync group. Write one `[[addresses.group]]` table for
    each group, with up to 64 `addresses`, such as `["192.0.2.100/24 dev eth0", "10.0.0.100/24 dev eth1"]`,
    and optional `routes`, such as `["default via 192.0.2.1"]`. Clients may connect to any of the addresses.
    The home gateway lists the first address in `own`, and every other gateway with the table is a standby."""
    announce_pools: bool = False
    """For `by = "route"`: whether the holder of an address also adds a route for each pool of its clients,
    with the address's metric, and one for each client that connects. `setup` turns this on."""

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
        if self.announce_pools and self.by != "route":
            raise SettingError("announce_pools", f'needs by = "route", not by = "{self.by}"; remove it')
        if self.linked and self.by != "lan":
            raise SettingError("linked", f'linked addresses need by = "lan", not by = "{self.by}"')
        linked = {address for each in self.linked.values() for address in each}
        if both := [address for each in self.nat.values() for address in each if address in linked]:
            raise SettingError("nat", f"{both[0]} is in `linked` too, which already allows NAT; remove it")
        self._check_groups()
        check_range("command_timeout_s", self.command_timeout_s, 0.1, 600.0)
        check_range("command_attempts", self.command_attempts, 1, 20)

    def _check_groups(self) -> None:
        older = (*self.linked.items(), *self.nat.items())
        seen = {(each, "") for first, others in older for each in (first, *others)}
        for group in self.group:
            if self.by != "lan" and (
                group.routes or any(each != Member.bare(each.address) for each in group.members)
            ):
                raise SettingError("group", 'prefixes, devices and routes need by = "lan"; remove them')
            for address, _, device in group.members:
                key = (address, device if address.is_link_local else "")
                if key in seen:
                    raise SettingError(
                        "group",
                        f"{address} is listed twice; keep it in one group, and out of `linked` and `nat`",
                    )
                seen.add(key)

    @property
    def groups(self) -> dict[IpAddress, AddressGroup]:
        """All groups by their first address, including those that `linked` and `nat` describe."""
        older = (
            AddressGroup(tuple(map(Member.bare, (each, *self.linked.get(each, ()), *self.nat.get(each, ())))))
            for each in {**self.linked, **self.nat}
        )
        return {
            first.address: AddressGroup(
                (first._replace(device=first.device or self.interface), *others), routes
            )
            for (first, *others), routes in (*older, *self.group)
        }

    def group_of(self, address: IpAddress) -> AddressGroup:
        """The group that an address names. A service address on its own is a group of one."""
        return self.groups.get(address) or AddressGroup((Member.bare(address, self.interface),))

    def next_hops(self, address: IpAddress) -> list[Member]:
        """The members of a group to which an inner router may send the clients' traffic."""
        first, *others = self.group_of(address).members
        return [
            each
            for each in others
            if self.by == "lan" and each.address not in self.nat.get(address, ())
            if not each.device or each.device != first.device or each.address.version == address.version
        ]

    @property
    def companions(self) -> dict[IpAddress, tuple[IpAddress, ...]]:
        """For the first address of each group, the other addresses."""
        return {
            first: tuple(each.address for each in group.members[1:]) for first, group in self.groups.items()
        }


def take_groups(table: ConfigTable) -> tuple[AddressGroup, ...]:
    """Read the tables `[[addresses.group]]`. Raises ConfigurationError."""
    groups, tables = [], table.take("group", object, [])
    if not isinstance(tables, list) or not all(isinstance(each, dict) for each in tables):
        raise table.error("group", "must be a list of tables; begin each with [[addresses.group]]")
    for index, values in enumerate(tables):
        path = f"{table.path}.group[{index}]"
        entry = ConfigTable(values, file=table.file, path=path, known={path: ("addresses", "routes")}.copy)
        group = AddressGroup(
            _take_parsed(entry, "addresses", Member.parse), _take_parsed(entry, "routes", GroupRoute.parse)
        )
        entry.end()
        if not 1 <= len(group.members) <= ADDRESSES_MAX:
            raise entry.error("addresses", f"must list 1 to {ADDRESSES_MAX} addresses")
        if group.address.is_link_local:
            raise entry.error(
                "addresses", f"{group.address} is link-local; begin with an address for clients"
            )
        groups.append(group)
    return tuple(groups)


def _take_parsed[Parsed](table: ConfigTable, key: str, parse: Callable[[str], Parsed]) -> tuple[Parsed, ...]:
    parsed = []
    for text in table.take_texts(key):
        try:
            parsed.append(parse(text))
        except ValueError as error:
            raise table.error(key, f'"{text}": {error}') from None
    return tuple(parsed)


def with_groups(service: AddressSettings, host: AddressBackendSettings) -> AddressSettings:
    """Add the groups and the command's time limit to the core's settings. Raises SettingError."""
    implied = (ip_network(each.address) for each in host.group if not service.can_hold(each.address))
    groups = tuple(
        (first, *(each for each in others if not each.is_link_local))
        for first, others in host.companions.items()
    )
    takes, taking_ns = (*service.takes, *implied), round(host.command_timeout_s * 1e9) if host.command else 0
    return type(service)(
        own=service.own,
        takes=takes,
        groups=groups,
        taking_ns=taking_ns,
        move_when_unreachable=service.move_when_unreachable,
    )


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
