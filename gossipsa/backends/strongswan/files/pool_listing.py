"""Lists charon's pools of virtual IPs from all sources. No IO.

Source: strongSwan, src/libcharon/attributes/mem_pool.c, plugins/ha/ha_attribute.c and
plugins/stroke/stroke_config.c.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import ip_address, ip_interface, summarize_address_range
from pathlib import Path

from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration, Source
from gossipsa.identifiers import IpAddress, IpNetwork

HA_POOLS = "charon.plugins.ha.pools."
_EXTERNAL = frozenset({"dhcp", "radius"})
_SQL_DATABASE = "charon.plugins.attr-sql.database", "charon.plugins.sql.database"


@dataclass(frozen=True, slots=True, kw_only=True)
class Pool:
    """Virtual IPs that charon leases."""

    base: str
    """The first address that is leased; empty if the addresses are not known."""
    size: int
    name: str = ""
    source: Source = Source.SWANCTL
    addresses: str = ""
    """As configured: a network, a range or one address. Empty if no file that was read has them."""
    file: Path | None = None
    connections: tuple[str, ...] = ()
    """The connections that lease from it."""
    attributes: Mapping[str, str] = field(default_factory=dict)
    """The other settings of a pool of swanctl.conf, such as `dns`."""

    @property
    def bounds(self) -> tuple[IpAddress, IpAddress] | None:
        """The first and the last address that is leased; None if they are not known."""
        try:
            first = ip_address(self.base)
            return first, first + max(0, self.size - 1)
        except ValueError:
            return None

    @property
    def networks(self) -> tuple[IpNetwork, ...]:
        """The configured network, or the fewest networks that make up the range."""
        bounds = self.bounds
        if bounds is None:
            return ()
        if "/" in self.addresses:
            try:
                network = ip_interface(self.addresses).network
            except ValueError:
                pass
            else:
                if bounds[0] in network and int(bounds[0]) - int(network[0]) <= 1:
                    return (network,)
        return tuple(summarize_address_range(*bounds))

    def __str__(self) -> str:
        """First and last address."""
        bounds = self.bounds
        return self.base if bounds is None else f"{bounds[0]}-{bounds[1]}"


def list_pools(
    configuration: CharonConfiguration, *, loaded: Mapping[str, Pool] | None = None
) -> tuple[Pool, ...]:
    """Every pool that is defined, and every pool that a connection names. Two sources may share a name.

    Args:
        loaded: the pools that VICI lists, which replace those of swanctl.conf; None if charon is not running.
    """
    users: dict[str, list[str]] = {}
    for connection in configuration.connections.values():
        for name in connection.pools:
            users.setdefault(name, []).append(connection.name)
    pools = [*_swanctl_pools(configuration, loaded), *_inline_pools(configuration), *_ha_pools(configuration)]
    defined = {pool.name for pool in pools}
    has_sql = any(configuration.settings.get(each) for each in _SQL_DATABASE)
    for name in users:
        if name not in defined:
            source = Source.EXTERNAL if name in _EXTERNAL or has_sql else Source.UNDEFINED
            pools.append(Pool(name=name, source=source, base="", size=0))
    return tuple(replace(pool, connections=tuple(users.get(pool.name, ()))) for pool in pools)


def _swanctl_pools(configuration: CharonConfiguration, loaded: Mapping[str, Pool] | None) -> Iterator[Pool]:
    sections: dict[str, dict[str, str]] = {}
    for path, value in configuration.swanctl.values.items():
        if len(path) == 3 and path[0] == "pools":
            sections.setdefault(path[1], {})[path[2]] = value
    for name in sections if loaded is None else loaded:
        attributes = sections.get(name, {})
        file = configuration.swanctl.origins.get(("pools", name, "addrs"))
        pool = _pool(name, Source.SWANCTL, attributes.pop("addrs", ""), file)
        if loaded is not None:
            pool = replace(pool, base=_first_lease(loaded[name], pool.addresses), size=loaded[name].size)
        yield replace(pool, attributes=attributes)


def _first_lease(listed: Pool, addresses: str) -> str:
    """For a network, strongSwan 5 lists the network address as the base, but never leases it."""
    bounds, whole = listed.bounds, listed.size + 2
    if bounds is None or "-" in addresses or listed.size < 2 or whole.bit_count() != 1:
        return listed.base
    return str(bounds[0] + (int(bounds[0]) % whole == 0))


def _inline_pools(configuration: CharonConfiguration) -> Iterator[Pool]:
    files: dict[str, Path | None] = {}
    for connection in configuration.connections.values():
        for text in connection.inline_pools:
            files.setdefault(text, connection.pools_file)
    return (_pool(text, Source.IPSEC_CONF, text, file) for text, file in files.items())


def _ha_pools(configuration: CharonConfiguration) -> Iterator[Pool]:
    for name, text in configuration.settings.items():
        if name.startswith(HA_POOLS) and text:
            yield _pool(name.removeprefix(HA_POOLS), Source.HA, text, configuration.origins.get(name))


def _pool(name: str, source: Source, text: str, file: Path | None) -> Pool:
    base, size = _leased(text)
    return Pool(name=name, source=source, addresses=text, file=file, base=base, size=size)


def _leased(text: str) -> tuple[str, int]:
    """The first address and the number of addresses of a network or range; ("", 0) if it is invalid."""
    start, dash, end = text.partition("-")
    try:
        if dash:
            first, last = ip_address(start.strip()), ip_address(end.strip())
            size = int(last) - int(first) + 1
            return (str(first), size) if first.version == last.version and size > 0 else ("", 0)
        interface = ip_interface(text)
    except ValueError:
        return "", 0
    network, first, last = interface.network, interface.ip, interface.network[-1]
    if network.num_addresses > 2:
        first, last = first + (first == network[0]), last - 1
    return str(first), int(last) - int(first) + 1
