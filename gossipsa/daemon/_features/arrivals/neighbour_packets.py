"""The packets of ARP (RFC 826) and neighbour discovery (RFC 4861), without link headers. No IO."""

from __future__ import annotations

import struct
from ipaddress import IPv4Address, IPv6Address
from typing import NamedTuple

from gossipsa.identifiers import IpAddress

ETHERTYPES = {4: 0x0806, 6: 0x86DD}
"""By IP version."""
EVERYONE = {4: b"\xff" * 6, 6: bytes.fromhex("333300000001")}
"""The hardware address for announcements, by IP version."""

_ARP = struct.Struct("!6sH6s4s6s4s")
_ETHERNET_IPV4 = bytes.fromhex("000108000604")
_REQUEST, _REPLY = 1, 2
_IPV6 = struct.Struct("!IHBB16s16s")
_DISCOVERY = struct.Struct("!BBHI16s")
_ICMPV6, _HOPS = 58, 255
_SOLICITATION, _ADVERTISEMENT = 135, 136
_SOLICITED, _OVERRIDE = 0x40000000, 0x20000000
_TARGET_LINK_LAYER_OPTION = bytes((2, 1))
_ALL_NODES = IPv6Address("ff02::1")


class Question(NamedTuple):
    """An ARP request or a neighbour solicitation."""

    asker: IpAddress
    target: IpAddress


def decode_question(version: int, packet: bytes) -> Question | None:
    """Decode an ARP packet (version 4) or an IPv6 packet. None unless it is a valid question."""
    if version == 4:
        if len(packet) < _ARP.size:
            return None
        kinds, operation, _, asker, _, target = _ARP.unpack_from(packet)
        # A request for the sender's own address is an announcement.
        is_question = kinds == _ETHERNET_IPV4 and operation == _REQUEST and asker != target
        return Question(IPv4Address(asker), IPv4Address(target)) if is_question else None
    if len(packet) < _IPV6.size + _DISCOVERY.size:
        return None
    _, length, protocol, hops, source, destination = _IPV6.unpack_from(packet)
    kind, code, _, _, target = _DISCOVERY.unpack_from(packet, _IPV6.size)
    if (protocol, hops, kind, code) != (_ICMPV6, _HOPS, _SOLICITATION, 0) or length < _DISCOVERY.size:
        return None
    if _checksum(source, destination, packet[_IPV6.size : _IPV6.size + length]):
        return None
    return Question(IPv6Address(source), IPv6Address(target))


def build_answer(question: Question, *, hardware: bytes, asker_hardware: bytes) -> bytes:
    """Build the answer that the target has this hardware address."""
    asker, target = question
    if target.version == 4:
        return _ARP.pack(_ETHERNET_IPV4, _REPLY, hardware, target.packed, asker_hardware, asker.packed)
    if asker.is_unspecified:
        # Duplicate address detection (RFC 4861 section 7.2.4).
        return _advertisement(target, _ALL_NODES, _OVERRIDE, hardware)
    return _advertisement(target, asker, _SOLICITED | _OVERRIDE, hardware)


def announcements(address: IpAddress, hardware: bytes) -> tuple[bytes, ...]:
    """Build the packets that make neighbours replace their cache entry for an address.

    ARP gets both a request and a reply, because systems differ in which they accept (RFC 5227 section 3).
    """
    if address.version == 6:
        return (_advertisement(address, _ALL_NODES, _OVERRIDE, hardware),)
    return tuple(
        _ARP.pack(_ETHERNET_IPV4, operation, hardware, address.packed, target, address.packed)
        for operation, target in ((_REQUEST, bytes(6)), (_REPLY, hardware))
    )


def _advertisement(target: IpAddress, destination: IpAddress, flags: int, hardware: bytes) -> bytes:
    def message(checksum: int) -> bytes:
        head = _DISCOVERY.pack(_ADVERTISEMENT, 0, checksum, flags, target.packed)
        return head + _TARGET_LINK_LAYER_OPTION + hardware

    body = message(_checksum(target.packed, destination.packed, message(0)))
    return _IPV6.pack(6 << 28, len(body), _ICMPV6, _HOPS, target.packed, destination.packed) + body


def _checksum(source: bytes, destination: bytes, message: bytes) -> int:
    """The ICMPv6 checksum (RFC 4443 section 2.3). It is 0 for a message with a correct checksum field."""
    data = (
        source + destination + struct.pack("!II", len(message), _ICMPV6) + message + bytes(len(message) % 2)
    )
    return -int.from_bytes(data, "big") % 0xFFFF
