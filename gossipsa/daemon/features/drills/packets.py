"""Builds the synthetic client's IP packets, and recognises them and their replies. No IO.

Each packet carries a 32-bit label in a field that NAT does not change: the first word of an echo's data, or
the TCP sequence number. The label is the drill's random token plus the probe's number. The token is also the
SPI of both SAs, so one socket filter finds a drill's packets inside and outside the tunnel.
"""

import struct
from collections.abc import Sequence
from enum import Enum, auto
from ipaddress import IPv4Address
from socket import IPPROTO_TCP, IPPROTO_UDP
from typing import NamedTuple

from gossipsa.backends.packets.ip import ECHO_REPLY, ECHO_REQUEST, HEADER_BYTES, ICMP, Packet, decode_ip
from gossipsa.daemon.features.drills.settings import PING
from gossipsa.identifiers import Endpoint, IpAddress

TOKEN_MASK = 0xFFFF_FFE0
TOKENS = range(0x1000_0000, 0xC000_0000, 0x20)
"""charon's SPIs start at 0xC0000000."""
SMALL_BYTES = 84
"""The size of an ordinary ping."""
REDIRECT = 5
"""The ICMP type with which an IPv4 router names its next hop."""

FLOW_PORTS: dict[int, int] = {IPPROTO_TCP: 443, IPPROTO_UDP: 53}
"""The ports that firewalls most often permit."""

_SYN, _RST, _ACK = 0x02, 0x04, 0x10
_DISCARD_PORT = 9
_ECHO = struct.Struct("!BBHHHI")
_SEGMENT = struct.Struct("!HHIIBBHHH")


class Probe(NamedTuple):
    """One test: a target, by its position in the drill's list, and a packet size."""

    target: int
    is_large: bool = False
    flow: int = 0
    """IPPROTO_TCP or IPPROTO_UDP for a further packet, which needs no reply. Its label is a large ping's."""

    def label(self, token: int) -> int:
        """The lowest bit stays free, because a TCP reply acknowledges the label plus one."""
        return token | self.target << 2 | (self.is_large or bool(self.flow)) << 1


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


def build_request(source: IpAddress, target: Endpoint, label: int, *, size: int = SMALL_BYTES) -> bytes:
    """An echo request of `size` bytes that must not be fragmented, or a TCP SYN."""
    if target.port != PING:
        return _segment(source, target, label, sequence=label, flags=_SYN)
    version = source.version
    echo = _ECHO.pack(ECHO_REQUEST[version], 0, 0, _port(label), 0, label)
    echo = echo.ljust(size - HEADER_BYTES[version], b"\0")
    return Packet(source, target.address, ICMP[version], echo).encode(checksum_at=2)


def flow_probes(targets: Sequence[Endpoint]) -> dict[Probe, Endpoint]:
    """The further packets, with their destinations. A target with a port gets TCP already."""
    return {
        Probe(index, flow=protocol): Endpoint(target.address, port)
        for index, target in enumerate(targets)
        for protocol, port in FLOW_PORTS.items()
        if target.port == PING or protocol == IPPROTO_UDP
    }


def build_datagram(source: IpAddress, target: Endpoint, label: int) -> bytes:
    """A UDP datagram with only the label, which is too short for a DNS server to answer."""
    datagram = struct.pack("!HHHHI", _port(label), target.port, 12, 0, label)
    return Packet(source, target.address, IPPROTO_UDP, datagram).encode(checksum_at=6)


def build_reset(source: IpAddress, target: Endpoint, label: int) -> bytes:
    """The TCP reset that keeps a target from repeating its SYN-ACK after the drill."""
    return _segment(source, target, label, sequence=label + 1, flags=_RST)


def decode_packet(data: bytes, token: int) -> Recognised | None:
    """Return what an IP packet is to the drill with this token; None if it is malformed or unrelated."""
    packet = decode_ip(data)
    if packet is None or len(packet.body) < _ECHO.size:
        return None
    version, body = packet.source.version, packet.body
    kind, label = None, int.from_bytes(body[8:12], "big")
    if packet.protocol == IPPROTO_UDP:
        kind = Kind.REQUEST if label & 2 else Kind.ESP
    elif packet.protocol == ICMP[version]:
        if body[:2] == b"\x03\x04" if version == 4 else body[0] == 2:
            return _too_big(packet, token)
        kind = {ECHO_REQUEST[version]: Kind.REQUEST, ECHO_REPLY[version]: Kind.REPLY}.get(body[0])
    elif packet.protocol == IPPROTO_TCP and len(body) >= _SEGMENT.size:
        flags = body[13] & (_SYN | _RST | _ACK)
        kind = {_SYN: Kind.REQUEST, _SYN | _ACK: Kind.REPLY, _RST | _ACK: Kind.REFUSAL}.get(flags)
        if kind is Kind.REQUEST:
            label = int.from_bytes(body[4:8], "big")
    if kind is None or label & TOKEN_MASK != token:
        return None
    if label & 2 and packet.protocol in FLOW_PORTS:
        return Recognised(kind, packet.source, Probe(label >> 2 & 7, flow=packet.protocol))
    return Recognised(kind, packet.source, Probe(label >> 2 & 7, bool(label & 2)))


def with_checksum(data: bytes) -> bytes:
    """Virtual links leave a TCP checksum open, so conntrack would reject a copy of a captured segment."""
    # Ethernet pads a short IPv4 packet.
    packet = decode_ip(data[: int.from_bytes(data[2:4], "big")] if data[0] >> 4 == 4 else data)
    if packet is None or packet.protocol != IPPROTO_TCP or len(packet.body) < _SEGMENT.size:
        return data
    body = packet.body[:16] + bytes(2) + packet.body[18:]
    return Packet(packet.source, packet.destination, IPPROTO_TCP, body).encode(checksum_at=16)


def build_discard(source: IpAddress, destination: IpAddress) -> bytes:
    """An empty UDP datagram to the discard port."""
    header = struct.pack("!HHHH", _DISCARD_PORT, _DISCARD_PORT, 8, 0)
    return Packet(source, destination, IPPROTO_UDP, header).encode(checksum_at=6)


def decode_redirect(data: bytes, destination: IpAddress) -> IpAddress | None:
    """Return the next hop that an ICMP redirect names for a destination; None for any other packet."""
    error = decode_ip(data)
    if error is None or error.protocol != ICMP[4] or error.body[:1] != bytes([REDIRECT]):
        return None
    quoted = decode_ip(error.body[8:])
    return IPv4Address(error.body[4:8]) if quoted and quoted.destination == destination else None


def _too_big(error: Packet, token: int) -> Recognised | None:
    """An IPv4 router need not quote the label, so the error is recognised by the echo's identifier."""
    quoted = decode_ip(error.body[8:])
    if quoted is None or quoted.body[4:6] != _port(token).to_bytes(2, "big"):
        return None
    return Recognised(Kind.TOO_BIG, error.source, mtu=int.from_bytes(error.body[6:8], "big"))


def _port(label: int) -> int:
    """The source port or echo identifier. It differs between drills, so no old NAT mapping is reused."""
    return 0x8000 | label >> 5 & 0x7FFF


def _segment(source: IpAddress, target: Endpoint, label: int, *, sequence: int, flags: int) -> bytes:
    header = _SEGMENT.pack(_port(label), target.port, sequence, 0, _SEGMENT.size << 2, flags, 0xFFFF, 0, 0)
    return Packet(source, target.address, IPPROTO_TCP, header).encode(checksum_at=16)
