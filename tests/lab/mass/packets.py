"""The IPv4 packets of synthetic clients."""

import socket
import struct

from gossipsa.identifiers import Endpoint
from tests.lab import topology

UDP_HEADERS = struct.Struct("!B7xBB2x4s4sHHH2x")
"""Version, TTL, protocol, addresses, ports and length. A raw socket fills in the rest."""


def datagram(source: Endpoint, destination: Endpoint, data: bytes) -> bytes:
    ends = (source.address.packed, destination.address.packed, source.port, destination.port)
    return UDP_HEADERS.pack(0x45, 64, socket.IPPROTO_UDP, *ends, 8 + len(data)) + data


def echo_request(source: bytes) -> bytes:
    """A ping of the lab's server."""
    header = struct.pack("!BBHIBBH", 0x45, 0, 28, 0, 64, socket.IPPROTO_ICMP, 0)
    header += source + socket.inet_aton(topology.SERVER_ADDRESS)
    checksum = -sum(struct.unpack("!10H", header)) % 0xFFFF
    return header[:10] + struct.pack("!H", checksum) + header[12:] + b"\x08\x00\xf7\xff" + bytes(4)
