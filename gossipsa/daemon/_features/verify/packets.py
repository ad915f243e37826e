"""Builds the synthetic client's IP packets, and recognises them and their replies. No IO.

Each packet carries a 32-bit label in a field that NAT does not change: the first word of an echo's data, or
the TCP sequence number. The label is the drill's random token plus the probe's number. The token is also the
SPI of both SAs, so one socket filter finds a drill's packets inside and outside the tunnel.
"""

from __future__ import annotations

import struct
from enum import Enum, auto
from ipaddress import ip_address
from typing import NamedTuple

from gossipsa.daemon._features.verify.settings import PING
from gossipsa.identifiers import Endpoint, IpAddress

TOKEN_MASK = 0xFFFF_FFE0
TOKENS = range(0x1000_0000, 0xC000_0000, 0x20)
"""charon's SPIs start at 0xC0000000."""
SMALL_BYTES = 84
"""The size of an ordinary ping."""

_ICMP = {4: 1, 6: 58}
_TCP, _UDP, _IPV6_FRAGMENT = 6, 17, 44
_ECHO_REQUEST = {4: 8, 6: 128}
_ECHO_REPLY = {4: 0, 6: 129}
_SYN, _RST, _ACK = 0x02, 0x04, 0x10
_DONT_FRAGMENT, _FRAGMENT_OFFSET = 0x4000, 0x1FFF
_HOPS = 64
_IPV4 = struct.Struct("!BxHxxHBBH4s4s")
_IPV6 = struct.Struct("!IHBB16s16s")
_ECHO = struct.Struct("!BBHHHI")
_SEGMENT = struct.Struct("!HHIIBBHHH")


class Probe(NamedTuple):
    """One test: a target, by its position in the drill's list, and a packet size."""

    target: int
    is_large: bool = False

    def label(self, token: int) -> int:
        """The lowest bit stays free, because a TCP reply acknowledges the label plus one."""
        return token | self.target << 2 | self.is_large << 1


class Kind(Enum):
    """What a packet of a drill is."""

    ESP = auto()
    REQUEST = auto()
    REPLY = auto()
    REFUSAL = auto()
    """A TCP reset in reply to the connection request."""
    TOO_BIG = auto()
    """An ICMP error that reports the path MTU."""


class Recognised(NamedTuple):
    """A packet of a drill."""

    kind: Kind
    source: IpAddress
    probe: Probe = Probe(0)
    mtu: int = 0


class _Packet(NamedTuple):
    source: IpAddress
    destination: IpAddress
    protocol: int
    body: bytes


def build_request(source: IpAddress, target: Endpoint, label: int, *, size: int = SMALL_BYTES) -> bytes:
    """An echo request of `size` bytes that must not be fragmented, or a TCP SYN."""
    if target.port != PING:
        return _segment(source, target, label, sequence=label, flags=_SYN)
    version = source.version
    echo = _ECHO.pack(_ECHO_REQUEST[version], 0, 0, _port(label), 0, label)
    echo = echo.ljust(size - (_IPV4 if version == 4 else _IPV6).size, b"\0")
    return _packet(source, target.address, _ICMP[version], echo, checksum_at=2)


def build_reset(source: IpAddress, target: Endpoint, label: int) -> bytes:
    """The TCP reset that keeps a target from repeating its SYN-ACK after the drill."""
    return _segment(source, target, label, sequence=label + 1, flags=_RST)


def decode_packet(data: bytes, token: int) -> Recognised | None:
    """Return what an IP packet is to the drill with this token; None if it is malformed or unrelated."""
    packet = _parse(data)
    if packet is None or len(packet.body) < _ECHO.size:
        return None
    version, body = packet.source.version, packet.body
    kind, label = None, int.from_bytes(body[8:12], "big")
    if packet.protocol == _UDP:
        kind = Kind.ESP
    elif packet.protocol == _ICMP[version]:
        if body[:2] == b"\x03\x04" if version == 4 else body[0] == 2:
            return _too_big(packet, token)
        kind = {_ECHO_REQUEST[version]: Kind.REQUEST, _ECHO_REPLY[version]: Kind.REPLY}.get(body[0])
    elif packet.protocol == _TCP and len(body) >= _SEGMENT.size:
        flags = body[13] & (_SYN | _RST | _ACK)
        kind = {_SYN: Kind.REQUEST, _SYN | _ACK: Kind.REPLY, _RST | _ACK: Kind.REFUSAL}.get(flags)
        if kind is Kind.REQUEST:
            label = int.from_bytes(body[4:8], "big")
    if kind is None or label & TOKEN_MASK != token:
        return None
    return Recognised(kind, packet.source, Probe(label >> 2 & 7, bool(label & 2)))


def _too_big(error: _Packet, token: int) -> Recognised | None:
    """An IPv4 router need not quote the label, so the error is recognised by the echo's identifier."""
    quoted = _parse(error.body[8:])
    if quoted is None or quoted.body[4:6] != _port(token).to_bytes(2, "big"):
        return None
    return Recognised(Kind.TOO_BIG, error.source, mtu=int.from_bytes(error.body[6:8], "big"))


def _parse(data: bytes) -> _Packet | None:
    """Split an IP packet. Of a fragmented one, only the first fragment is accepted."""
    if len(data) >= _IPV4.size and data[0] >> 4 == 4:
        first, _, fragment, _, protocol, _, source, destination = _IPV4.unpack_from(data)
        body, offset = data[4 * (first & 0x0F) :], fragment & _FRAGMENT_OFFSET
    elif len(data) >= _IPV6.size + 8 and data[0] >> 4 == 6:
        _, _, protocol, _, source, destination = _IPV6.unpack_from(data)
        body, offset = data[_IPV6.size :], 0
        if protocol == _IPV6_FRAGMENT:
            protocol, offset, body = body[0], int.from_bytes(body[2:4], "big") >> 3, body[8:]
    else:
        return None
    return None if offset else _Packet(ip_address(source), ip_address(destination), protocol, body)


def _port(label: int) -> int:
    """The source port or echo identifier. It differs between drills, so no old NAT mapping is reused."""
    return 0x8000 | label >> 5 & 0x7FFF


def _segment(source: IpAddress, target: Endpoint, label: int, *, sequence: int, flags: int) -> bytes:
    header = _SEGMENT.pack(_port(label), target.port, sequence, 0, _SEGMENT.size << 2, flags, 0xFFFF, 0, 0)
    return _packet(source, target.address, _TCP, header, checksum_at=16)


def _packet(
    source: IpAddress, destination: IpAddress, protocol: int, body: bytes, *, checksum_at: int
) -> bytes:
    ends = (source.packed, destination.packed)
    pseudo_header = b"" if protocol == _ICMP[4] else b"".join(ends) + struct.pack("!HH", protocol, len(body))
    checksum = _checksum(pseudo_header + body).to_bytes(2, "big")
    body = body[:checksum_at] + checksum + body[checksum_at + 2 :]
    if source.version == 6:
        return _IPV6.pack(6 << 28, len(body), protocol, _HOPS, *ends) + body
    fields = (0x45, _IPV4.size + len(body), _DONT_FRAGMENT, _HOPS, protocol)
    return _IPV4.pack(*fields, _checksum(_IPV4.pack(*fields, 0, *ends)), *ends) + body


def _checksum(data: bytes) -> int:
    # The one's complement sum of 16-bit words (RFC 1071) is their value modulo 0xFFFF.
    return -int.from_bytes(data + bytes(len(data) % 2), "big") % 0xFFFF
