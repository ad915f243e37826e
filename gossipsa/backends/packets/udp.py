"""Builds and parses UDP headers for raw sockets (RFC 768)."""

import struct

from gossipsa.backends.packets.ip import Packet
from gossipsa.errors import PeerError
from gossipsa.identifiers import Endpoint

IPPROTO_UDP = 17
HEADER_BYTES = 8
_HEADER = struct.Struct("!HHHH")
_DATAGRAM_BYTES_MAX = 0xFFFF


class UdpHeaderError(PeerError):
    """A received UDP datagram is malformed."""


def build_datagram(source: Endpoint, destination: Endpoint, payload: bytes) -> bytes:
    """Return a UDP datagram: the header, with its checksum, and the payload.

    Raises:
        ValueError: too long, or addresses of different families.
    """
    length = HEADER_BYTES + len(payload)
    if length > _DATAGRAM_BYTES_MAX or source.address.version != destination.address.version:
        raise ValueError(
            "cannot build a UDP datagram: the payload is too long, or the address families differ"
        )
    blank = _HEADER.pack(source.port, destination.port, length, 0) + payload
    # A checksum of zero means none, so it is sent as all ones (RFC 768, RFC 8200 section 8.1).
    checksum = Packet(source.address, destination.address, IPPROTO_UDP, blank).body_checksum() or 0xFFFF
    return _HEADER.pack(source.port, destination.port, length, checksum) + payload


def read_datagram(datagram: bytes) -> tuple[int, int, bytes]:
    """Return source port, destination port and payload. The checksum is not verified.

    Raises:
        UdpHeaderError: truncated.
    """
    if len(datagram) < HEADER_BYTES:
        raise UdpHeaderError("UDP datagram is shorter than its header")
    source_port, destination_port, length, _ = _HEADER.unpack_from(datagram)
    if not HEADER_BYTES <= length <= len(datagram):
        raise UdpHeaderError("UDP datagram has a wrong length")
    return source_port, destination_port, datagram[HEADER_BYTES:length]
