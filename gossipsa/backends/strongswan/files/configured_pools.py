"""Follows the pools from which the connections in charon's files lease."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from ipaddress import ip_address

from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration
from gossipsa.backends.strongswan.files.followed_files import FollowedFiles
from gossipsa.backends.strongswan.files.pool_listing import list_pools
from gossipsa.identifiers import IpAddress, IpNetwork

type Pools = Mapping[IpNetwork, frozenset[IpAddress] | None]
"""Each pool's networks, with the gateway addresses at which clients lease from it; None for any."""


class ConfiguredPools:
    def __init__(self) -> None:
        self._files = FollowedFiles()
        self._pools: Pools = {}

    async def read(self) -> Pools:
        if (files := await self._files.changed()) is not None:
            # A file that cannot be read just now may have the pools that are in use.
            self._pools = {**(self._pools if files.unreadable else {}), **pools_in(files)}
        return self._pools


def pools_in(files: CharonConfiguration) -> Pools:
    """Return the pools from which some connection leases."""
    pools: dict[IpNetwork, frozenset[IpAddress] | None] = {}
    for pool in list_pools(files):
        if pool.connections:
            named = (files.connections[name].local_addresses or ("%any",) for name in pool.connections)
            pools |= dict.fromkeys(pool.networks, _addresses(text for each in named for text in each))
    return pools


def _addresses(texts: Iterable[str]) -> frozenset[IpAddress] | None:
    """A name, a range or a network may include any service address."""
    with suppress(ValueError):
        addresses = frozenset(map(ip_address, texts))
        return None if any(each.is_unspecified for each in addresses) else addresses
    return None
