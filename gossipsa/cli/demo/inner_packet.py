"""The packets that clients send through their tunnels: IPv4 with an experimental protocol number."""

from __future__ import annotations

import struct
from ipaddress import IPv4Address

from gossipsa.backends.packets.ip import HEADER_BYTES, Packet

_NUMBER = struct.Struct("!Q")
_PROTOCOL = 253  # RFC 3692: use for experimentation and testing
_FILLING = bytes(range(48))
_PACKET_BYTES = HEADER_BYTES[4] + _NUMBER.size + len(_FILLING)


def build_inner_packet(header: bytes, *, number: int) -> bytes:
    """Return an IPv4 packet of 76 bytes that carries `number`."""
    return header + _NUMBER.pack(number) + _FILLING


def inner_header(*, source: IPv4Address, destination: IPv4Address) -> bytes:
    """The IPv4 header, which is the same for all packets of a client."""
    return Packet(source, destination, _PROTOCOL, bytes(_NUMBER.size) + _FILLING).header()


def number_in(packet: bytes) -> int | None:
    """The number that a packet of `build_inner_packet` carries; None for any other packet."""
    if len(packet) != _PACKET_BYTES or packet[9] != _PROTOCOL:
        return None
    return int.from_bytes(packet[HEADER_BYTES[4] : HEADER_BYTES[4] + _NUMBER.size], "big")
