"""IPv4 and IPv6 headers, and the Internet checksum."""

import struct
from ipaddress import ip_address
from socket import AF_INET, AF_INET6, IPPROTO_FRAGMENT, IPPROTO_ICMP, IPPROTO_ICMPV6
from typing import NamedTuple

from gossipsa.identifiers import IpAddress

# By IP version.
FAMILIES = {4: AF_INET, 6: AF_INET6}
ETHERTYPES = {4: 0x0800, 6: 0x86DD}
HEADER_BYTES = {4: 20, 6: 40}
PROTOCOL_AT, SOURCE_AT, DESTINATION_AT = {4: 9, 6: 6}, {4: 12, 6: 8}, {4: 16, 6: 24}
ICMP = {4: IPPROTO_ICMP, 6: IPPROTO_ICMPV6}
ECHO_REQUEST, ECHO_REPLY = {4: 8, 6: 128}, {4: 0, 6: 129}

_IPV4 = struct.Struct("!BxHxxHBBH4s4s")
_IPV6 = struct.Struct("!IHBB16s16s")
_DONT_FRAGMENT, _FRAGMENT_OFFSET = 0x4000, 0x1FFF


class Packet(NamedTuple):
    """An IP packet."""

    source: IpAddress
    destination: IpAddress
    protocol: int
    body: bytes
    hops: int = 64
    is_fragment: bool = False
    """True if a received packet had an IPv6 fragment header."""

    def header(self) -> bytes:
        """Encode the IP header. It forbids fragmentation."""
        ends = (self.source.packed, self.destination.packed)
        if self.source.version == 6:
            return _IPV6.pack(6 << 28, len(self.body), self.protocol, self.hops, *ends)
        fields = (0x45, _IPV4.size + len(self.body), _DONT_FRAGMENT, self.hops, self.protocol)
        return _IPV4.pack(*fields, checksum(_IPV4.pack(*fields, 0, *ends)), *ends)

    def body_checksum(self) -> int:
        """The checksum of TCP, UDP or ICMP. It is 0 if the body already contains the correct one."""
        if self.protocol == IPPROTO_ICMP:
            return checksum(self.body)
        # The pseudo headers of both versions have the same sum as this one.
        ends = self.source.packed + self.destination.packed
        return checksum(ends + struct.pack("!II", self.protocol, len(self.body)) + self.body)

    def encode(self, *, checksum_at: int) -> bytes:
        """Encode the packet, with the checksum in place of the two zero bytes at this offset of the body."""
        before, after = self.body[:checksum_at], self.body[checksum_at + 2 :]
        return self.header() + before + self.body_checksum().to_bytes(2, "big") + after


def decode_ip(data: bytes) -> Packet | None:
    """Split an IP packet, whose body may be cut short. None if it is malformed, or a later fragment."""
    offset, is_fragment = 0, False
    if len(data) >= _IPV4.size and data[0] >> 4 == 4:
        first, _, fragment, hops, protocol, _, source, destination = _IPV4.unpack_from(data)
        body, offset = data[4 * (first & 0x0F) :], fragment & _FRAGMENT_OFFSET
    elif len(data) >= _IPV6.size and data[0] >> 4 == 6:
        _, length, protocol, hops, source, destination = _IPV6.unpack_from(data)
        body = data[_IPV6.size : _IPV6.size + length]
        if is_fragment := protocol == IPPROTO_FRAGMENT and len(body) >= 8:
            protocol, offset, body = body[0], int.from_bytes(body[2:4], "big") >> 3, body[8:]
    else:
        return None
    return (
        None
        if offset
        else Packet(ip_address(source), ip_address(destination), protocol, body, hops, is_fragment)
    )


def checksum(data: bytes) -> int:
    """The Internet checksum (RFC 1071) of data that is not all zeros."""
    # The one's complement sum of 16-bit words is their value modulo 0xFFFF.
    return -int.from_bytes(data + bytes(len(data) % 2), "big") % 0xFFFF
