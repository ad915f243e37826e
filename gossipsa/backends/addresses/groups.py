"""An address group: the addresses and routes that move together, written as for the `ip` command."""

import re
from ipaddress import ip_network
from typing import NamedTuple

from gossipsa.config_files.spellings import host_address
from gossipsa.identifiers import IpAddress, IpNetwork

ROUTE_TYPES = {"unicast": 1, "blackhole": 6, "unreachable": 7, "prohibit": 8}
"""With the kernel's number for each."""
_MAIN_TABLE = 254
_ROUTE_OPTIONS = ("via", "dev", "src", "metric", "table")
_U32_MAX = 2**32 - 1


class Member(NamedTuple):
    """An address of a group."""

    address: IpAddress
    prefix_bits: int
    device: str = ""
    """Empty for the device whose subnet contains the address."""

    @classmethod
    def bare(cls, address: IpAddress, device: str = "") -> Member:
        """A /32 or /128."""
        return cls(address, address.max_prefixlen, device)

    @classmethod
    def parse(cls, text: str) -> Member:
        """Read `ADDRESS[/PREFIX] [dev DEVICE]`. Raises ValueError."""
        first, *words = text.split() or [""]
        host, slash, bits = first.partition("/")
        address, device = _address(host), _options(words, ("dev",)).get("dev", "")
        if address.is_unspecified or address.is_multicast or address.is_loopback:
            raise ValueError(f"{address} cannot move between hosts; use a unicast address")
        if address.is_link_local and not device:
            raise ValueError('a link-local address needs a device; add one, as in "dev eth1"')
        longest = address.max_prefixlen
        return cls(address, _number("the prefix length", bits, 1, longest) if slash else longest, device)

    @property
    def network(self) -> IpNetwork:
        return ip_network((self.address, self.prefix_bits), strict=False)

    def __str__(self) -> str:
        prefix = f"/{self.prefix_bits}" if self.prefix_bits < self.address.max_prefixlen else ""
        return f"{self.address}{prefix}" + (f" dev {self.device}" if self.device else "")


class GroupRoute(NamedTuple):
    """A route that only the holder of a group has."""

    destination: IpNetwork
    via: IpAddress | None = None
    device: str = ""
    source: IpAddress | None = None
    metric: int = 0
    table: int = _MAIN_TABLE
    kind: str = "unicast"
    is_onlink: bool = False

    @classmethod
    def parse(cls, text: str) -> GroupRoute:
        """Read `[TYPE] PREFIX [via A] [dev D] [src A] [metric N] [table N] [onlink]`. Raises ValueError."""
        words = text.split()
        kind = words.pop(0) if words and words[0] in ROUTE_TYPES else "unicast"
        target, *words = words or [""]
        is_onlink = "onlink" in words
        options = _options([each for each in words if each != "onlink"], _ROUTE_OPTIONS)
        via, source = (_address(options[key]) if key in options else None for key in ("via", "src"))
        versions, device = {each.version for each in (via, source) if each}, options.get("dev", "")
        if target == "default":
            target = "::/0" if 6 in versions else "0.0.0.0/0"
        try:
            destination = ip_network(target)
        except ValueError:
            raise ValueError('must begin with "default" or a network, such as 10.1.0.0/16') from None
        if versions - {destination.version}:
            raise ValueError("mixes IPv4 and IPv6; use one family")
        if kind == "unicast" and not (via or device):
            raise ValueError("has no next hop; add `via` or `dev`")
        if kind != "unicast" and (via or device):
            raise ValueError(f"a route of type {kind} has no next hop; remove `via` and `dev`")
        if (is_onlink or (via and via.is_link_local)) and not (via and device):
            raise ValueError("needs both `via` and `dev`")
        metric = _number("the metric", options.get("metric", "0"), 0, _U32_MAX)
        table = _number("the table", options.get("table", str(_MAIN_TABLE)), 1, _U32_MAX)
        return cls(destination, via, device, source, metric, table, kind, is_onlink)

    def __str__(self) -> str:
        values = (self.via, self.device, self.source, self.metric, self.table != _MAIN_TABLE and self.table)
        options = (f"{key} {value}" for key, value in zip(_ROUTE_OPTIONS, values, strict=True) if value)
        text = " ".join((self.kind, str(self.destination), *options)).removeprefix("unicast ")
        return f"{text} onlink" if self.is_onlink else text


class AddressGroup(NamedTuple):
    """Addresses and routes that are always on the same gateway."""

    members: tuple[Member, ...]
    routes: tuple[GroupRoute, ...] = ()

    @property
    def address(self) -> IpAddress:
        """The first address, which names the group."""
        return self.members[0].address


def _options(words: list[str], known: tuple[str, ...]) -> dict[str, str]:
    options: dict[str, str] = {}
    for key, value in zip(words[::2], [*words[1::2], ""], strict=False):
        if key not in known:
            raise ValueError(f'"{key}" is not supported; use only {", ".join(known)}')
        if key in options or not value:
            raise ValueError(f"`{key}` needs exactly one value")
        if key == "dev" and not re.fullmatch(r"[^/:]{1,15}", value):
            raise ValueError(f'"{value}" is not a device; a name has at most 15 characters and no "/" or ":"')
        options[key] = value
    return options


def _address(text: str) -> IpAddress:
    try:
        return host_address(text)
    except ValueError as error:
        raise ValueError(f'"{text}" {error}') from None


def _number(what: str, text: str, lowest: int, highest: int) -> int:
    if not re.fullmatch(r"[0-9]{1,10}", text) or not lowest <= int(text) <= highest:
        raise ValueError(f"{what} must be a number from {lowest} to {highest}")
    return int(text)
