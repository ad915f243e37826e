"""Networks as plain integers, for per-client and per-packet lookups.

`ipaddress` hashes and compares in Python code, which takes ten times as long.
"""

from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network

import msgspec

from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.traffic_selector import Network, TrafficSelector

_IPV4_BITS = 32
_IPV6_BITS = 128


class Prefix(msgspec.Struct, frozen=True, gc=False):
    """All addresses of `width` bits that begin with the `length` bits of `leading`."""

    width: int
    length: int
    leading: int

    def __str__(self) -> str:
        return str(self.to_network())

    def holds(self, inner: Prefix) -> bool:
        """True if this network contains `inner`. Always False across address families."""
        return (
            self.width == inner.width
            and self.length <= inner.length
            and inner.leading >> inner.length - self.length == self.leading
        )

    def overlaps(self, other: Prefix) -> bool:
        return self.holds(other) or other.holds(self)

    def to_network(self) -> Network:
        kind = IPv4Network if self.width == _IPV4_BITS else IPv6Network
        return kind((self.leading << self.width - self.length, self.length))

    def ends(self) -> tuple[IpAddress, IpAddress]:
        """Return the first and the last address."""
        kind = IPv4Address if self.width == _IPV4_BITS else IPv6Address
        free = self.width - self.length
        first = kind(self.leading << free)
        return first, kind((self.leading + 1 << free) - 1) if free else first


def covering_prefix(selector: TrafficSelector) -> Prefix:
    """Return the smallest prefix that contains a selector's range, as charon uses in its policy."""
    width = _IPV4_BITS if isinstance(selector.start, IPv4Address) else _IPV6_BITS
    start = int(selector.start)
    free = (start ^ int(selector.end)).bit_length()
    return Prefix(width, width - free, start >> free)


def host_prefix(address: IpAddress) -> Prefix:
    """Return the /32 or /128 prefix of an address."""
    width = _IPV4_BITS if isinstance(address, IPv4Address) else _IPV6_BITS
    return Prefix(width, width, int(address))


def prefix_of(network: Network) -> Prefix:
    """Convert an `ipaddress` network to a `Prefix`."""
    width, length = network.max_prefixlen, network.prefixlen
    return Prefix(width, length, int(network.network_address) >> width - length)
