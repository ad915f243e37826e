"""Traffic selectors: which packets a CHILD_SA carries (RFC 7296 section 3.13)."""

import ipaddress

import msgspec

from gossipsa.errors import CallerError
from gossipsa.identifiers import IpAddress

Network = ipaddress.IPv4Network | ipaddress.IPv6Network

TS_IPV4_ADDR_RANGE = 7
TS_IPV6_ADDR_RANGE = 8


class TrafficSelectorError(CallerError, ValueError):
    """A traffic selector is invalid.

    It is also a ValueError, so that the mesh codec rejects it like any other invalid value.
    """


class TrafficSelector(msgspec.Struct, frozen=True, array_like=True, kw_only=True, gc=False):
    """A range of addresses and of ports, for one protocol or for all.

    Raises:
        TrafficSelectorError: mixed address families, an empty address range, or a number out of range.
    """

    protocol: int
    """IP protocol number; 0 for any."""
    from_port: int
    """First port, 0 to 65535; for ICMP type and code. 65535 with `to_port` 0 means OPAQUE."""
    to_port: int
    """Last port."""
    start: IpAddress
    """First address."""
    end: IpAddress
    """Last address, of the same family."""

    def __post_init__(self) -> None:
        if not 0 <= self.protocol <= 0xFF:
            raise TrafficSelectorError("protocol number has 8 bits")
        if not (0 <= self.from_port <= 0xFFFF and 0 <= self.to_port <= 0xFFFF):
            raise TrafficSelectorError("port number has 16 bits")
        # RFC 7296 section 3.13.1: ports 65535 to 0 stand for OPAQUE.
        if self.from_port > self.to_port and (self.from_port, self.to_port) != (0xFFFF, 0):
            raise TrafficSelectorError("port range is empty")
        if self.start is self.end:
            return
        if isinstance(self.start, ipaddress.IPv4Address) != isinstance(self.end, ipaddress.IPv4Address):
            raise TrafficSelectorError("start and end are of different address families")
        if int(self.start) > int(self.end):
            raise TrafficSelectorError("address range is empty")

    def to_networks(self) -> tuple[Network, ...]:
        """The address range as the fewest CIDR networks, ascending."""
        start, end = self.start, self.end
        if isinstance(start, ipaddress.IPv4Address) and isinstance(end, ipaddress.IPv4Address):
            return tuple(ipaddress.summarize_address_range(start, end))
        assert isinstance(start, ipaddress.IPv6Address)
        assert isinstance(end, ipaddress.IPv6Address)
        return tuple(ipaddress.summarize_address_range(start, end))
