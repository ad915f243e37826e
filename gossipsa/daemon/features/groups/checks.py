"""The `doctor` check that replies reach the clients of several address groups. No IO.

The inner router sends a whole pool to one next hop. If clients of two groups lease from that pool, some get
no replies while the groups are on different gateways.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from gossipsa.backends.addresses.settings import AddressBackendSettings
from gossipsa.backends.strongswan.files.pool_listing import Pool
from gossipsa.core.model.settings import AddressSettings
from gossipsa.findings import Check, Finding, warning
from gossipsa.identifiers import IpAddress

_SEE = (
    "(docs/service-addresses.md, Two active gateways). With source NAT or the farp plugin, this is not needed"
)


def check_return_paths(
    service: AddressSettings,
    host: AddressBackendSettings,
    pools: Iterable[Pool],
    local_addresses: Mapping[str, Sequence[IpAddress]],
) -> Iterator[Finding]:
    """Report pools that no single next hop follows. `local_addresses` has each connection's `local_addrs`."""
    dialled = {address for each in local_addresses.values() for address in each}
    routed = {
        first for first in service.named if any(each.address not in dialled for each in host.next_hops(first))
    }
    for pool in pools if routed else ():
        addresses = (each for name in pool.connections for each in local_addresses.get(name) or service.named)
        groups = {service.members(each)[0] for each in addresses if service.can_hold(each)} - host.nat.keys()
        names = " and ".join(sorted(map(str, groups)))
        if not pool.bounds or not groups:
            continue
        if len(groups) > 1:
            yield warning(
                Check.ADDRESSES,
                f"clients of {names} share the pool {pool.name!r}, so some get no replies while these "
                "addresses are on different gateways",
                f"put them into one group, or give each its own connection, pool and next hop {_SEE}",
            )
        elif groups.isdisjoint(routed):
            yield warning(
                Check.ADDRESSES,
                f"no inner next hop moves with {names}, so the pool {pool.name!r} may get no replies",
                f"add an inner address to its group, and route the pool to that address {_SEE}",
            )
