"""The setting `[addresses] public`, and the meshes that it cannot serve."""

from ipaddress import IPv4Address

from gossipsa.backends.addresses.settings import AddressBackendSettings
from gossipsa.config_files.config_table import ConfigTable
from gossipsa.core.model.settings import AddressSettings
from gossipsa.identifiers import IpAddress

ADDRESSES_MIN, ADDRESSES_MAX = 2, 4


def take_public(table: ConfigTable, key: str) -> IPv4Address | None:
    """Read the setting. Raises ConfigurationError."""
    if key not in table:
        return None
    text = table.take(key, str)
    try:
        return IPv4Address(text)
    except ValueError:
        raise table.error(key, f'"{text}" is not an IPv4 address; write one such as "203.0.113.1"') from None


def behind_public(service: AddressSettings) -> tuple[IpAddress, ...]:
    """The service addresses to which packets are steered, in the same order on every gateway."""
    return tuple(sorted(service.named, key=lambda each: each.packed))


def why_not_served(
    public: IPv4Address, service: AddressSettings, host: AddressBackendSettings, *, replicas: int
) -> str:
    """Say why these settings do not allow a public address, and what to do; empty if they do."""
    addresses = behind_public(service)
    if public.is_unspecified or public.is_multicast or public.is_loopback or public.is_reserved:
        return f"clients cannot connect to {public}; use a routable unicast address"
    if host.by != "lan":
        return (
            f'needs by = "lan", because the gateways pass packets to each other on one LAN; not "{host.by}"'
        )
    if service.can_hold(public):
        return f"{public} is also a service address; use an address that no gateway has"
    if other := next((each for each in addresses if each.version != 4), None):
        return f"works only with IPv4, but {other} is a service address; remove one of the two"
    if not ADDRESSES_MIN <= len(addresses) <= ADDRESSES_MAX:
        return (
            f"needs {ADDRESSES_MIN} to {ADDRESSES_MAX} service addresses, one for each gateway, but this "
            f"file names {len(addresses)}; list each of them in `own` or `takes`"
        )
    if replicas < len(addresses) - 1:
        return f"each gateway needs a copy of every client; set [replication] replicas = {len(addresses) - 1}"
    return ""
