"""Seeds as the operator writes them: an IP address or a DNS name, with an optional port."""

import re
from ipaddress import ip_address

import msgspec

from gossipsa.identifiers import Endpoint, IpAddress
lazy from gossipsa.config_files.config_table import ConfigTable

MESH_PORT = 7946

_NAME_LENGTH_MAX = 253
_LABEL = re.compile(r"(?!-)[a-z0-9_-]{1,63}(?<!-)")
_NUMBER = re.compile(r"[0-9]+|0x[0-9a-f]*")
"""A last label like this is a mistyped address. The resolver would read "10.1" as 10.0.0.1."""
_HOST_AND_PORT = re.compile(r"(?:\[(?P<ipv6>[^\]]*)\]|(?P<host>[^:\[\]]*))(?::(?P<port>[^:]*))?")
_EXAMPLES = '"vpn2.example.net", "192.0.2.10:7946" or "[2001:db8::1]:7946"'


class SeedName(msgspec.Struct, frozen=True):
    """A seed that is given by DNS name. The daemon resolves it; the core sees only addresses."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"


def parse_seed(text: str) -> Endpoint | SeedName:
    """Parse `HOST` or `HOST:PORT` without resolving it. Raises ValueError, which says what to write."""
    shown = f'"{text[: _NAME_LENGTH_MAX + 10]}"'
    parts = _HOST_AND_PORT.fullmatch(text)
    if parts is None:
        # Only an IPv6 address without a port may have several colons and no brackets.
        host, port, is_ipv6 = text, None, True
    else:
        is_ipv6 = parts["ipv6"] is not None
        host, port = parts["ipv6" if is_ipv6 else "host"], parts["port"]
    if port is not None and not (re.fullmatch(r"[0-9]{1,5}", port) and 1 <= int(port) <= 0xFFFF):
        raise ValueError(f"{shown} has an invalid port: use 1 to 65535, or leave it out for {MESH_PORT}")
    number = MESH_PORT if port is None else int(port)
    # `ip_address` accepts any text as a zone.
    address = None if "]" in host else _address(host)
    if address is not None and (address.version == 6) == is_ipv6:
        if address.is_unspecified:
            raise ValueError(f"{shown} is a wildcard address: use the address or DNS name of a gateway")
        return Endpoint(address, number)
    if is_ipv6 or not host.isascii() or not _is_dns_name(host.lower()):
        raise ValueError(f"{shown} is neither an IP address nor a DNS name: write it like {_EXAMPLES}")
    return SeedName(host.lower(), number)


def take_seeds(table: ConfigTable, *, most: int) -> tuple[tuple[Endpoint, ...], tuple[SeedName, ...]]:
    """Read `seeds` from `[mesh]`, and return the addresses and the names. Raises ConfigurationError."""
    texts = table.take("seeds", list, [])
    if len(texts) > most:
        raise table.error("seeds", f"has {len(texts)} entries, but at most {most} are allowed")
    seeds = []
    for index, text in enumerate(texts):
        if not isinstance(text, str):
            raise table.error(f"seeds[{index}]", f"must be a string, such as {_EXAMPLES}")
        try:
            seeds.append(parse_seed(text))
        except ValueError as error:
            raise table.error(f"seeds[{index}]", str(error)) from None
    return (
        tuple(seed for seed in seeds if isinstance(seed, Endpoint)),
        tuple(dict.fromkeys(seed for seed in seeds if isinstance(seed, SeedName))),
    )


def _address(host: str) -> IpAddress | None:
    try:
        return ip_address(host)
    except ValueError:
        return None


def _is_dns_name(host: str) -> bool:
    name = host.removesuffix(".")
    labels = name.split(".")
    return (
        len(name) <= _NAME_LENGTH_MAX
        and all(_LABEL.fullmatch(label) for label in labels)
        and not _NUMBER.fullmatch(labels[-1])
    )
