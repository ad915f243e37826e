"""A gateway's IKE addresses on both sides of a 1:1 NAT.

The local address is on the host: SAs, charon and the source of every packet use it. The public address is
what clients and other gateways send to: membership, liveness probes, tickets and ADDITIONAL_IP*_ADDRESS
payloads use it. Without a NAT they are the same. A gateway has at most one pair for each address family.
"""

from collections.abc import Iterable
from typing import NamedTuple

from gossipsa.identifiers import IpAddress


class IkeAddresses(NamedTuple):
    """The public address of each family, and the local address of each family that is behind a NAT."""

    public: tuple[IpAddress, ...]
    translated: tuple[IpAddress, ...] = ()

    @classmethod
    def of(cls, local: tuple[IpAddress, ...], public: Iterable[IpAddress]) -> IkeAddresses:
        """Pair local addresses with the first public address of their family, if there is one."""
        paired = replace_by_family(local, public)
        return cls(paired, tuple(each for each in local if each not in paired))

    @property
    def local(self) -> tuple[IpAddress, ...]:
        """The local address of each family, in the order of `public`."""
        return replace_by_family(self.public, self.translated)


def replace_by_family(
    addresses: Iterable[IpAddress], replacements: Iterable[IpAddress]
) -> tuple[IpAddress, ...]:
    """Replace each address by the first replacement of its family; keep it if there is none."""
    first = {each.version: each for each in reversed(tuple(replacements))}
    return tuple(first.get(each.version, each) for each in addresses)
