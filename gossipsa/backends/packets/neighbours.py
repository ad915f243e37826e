"""The packets of ARP (RFC 826) and neighbour discovery (RFC 4861), without link headers. No IO."""

import struct
from ipaddress import IPv4Address, IPv6Address
from typing import NamedTuple

from gossipsa.backends.packets.ip import ICMP, Packet, decode_ip
from gossipsa.identifiers import IpAddress

ETHERTYPES = {4: 0x0806, 6: 0x86DD}
"""By IP version."""
EVERYONE = {4: b"\xff" * 6, 6: bytes.fromhex("333300000001")}
"""The hardware address for announcements, by IP version."""
HOPS = 255
"""Receivers ignore neighbour discovery with any other hop limit, because it may come from another link."""

_ARP = struct.Struct("!6sH6s4s6s4s")
_ETHERNET_IPV4 = bytes.fromhex("000108000604")
_REQUEST, _REPLY = 1, 2
_DISCOVERY = struct.Struct("!BBHI16s")
_SOLICITATION, _ADVERTISEMENT = 135, 136
_ROUTER, _SOLICITED, _OVERRIDE = 0x80000000, 0x40000000, 0x20000000
_SOURCE_LINK_LAYER_OPTION = b"\1\1"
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
    found = decode_ip(packet)
    if found is None or found.source.version != 6 or found.is_fragment or len(found.body) < _DISCOVERY.size:
        return None
    kind, code, _, _, target = _DISCOVERY.unpack_from(found.body)
    if (found.protocol, found.hops, kind, code) != (ICMP[6], HOPS, _SOLICITATION, 0) or found.body_checksum():
        return None
    return Question(found.source, IPv6Address(target))


def arp_request(question: Question, hardware: bytes) -> bytes:
    """Build the request of an asker with this hardware address."""
    asker, target = question
    return _ARP.pack(_ETHERNET_IPV4, _REQUEST, hardware, asker.packed, bytes(6), target.packed)


def hardware_in_reply(packet: bytes, target: IpAddress) -> bytes | None:
    """Return the target's hardware address if the packet is its ARP reply."""
    kinds, operation, hardware, sender, _, _ = _ARP.unpack_from(packet.ljust(_ARP.size, b"\0"))
    return bytes(hardware) if (kinds, operation, sender) == (_ETHERNET_IPV4, _REPLY, target.packed) else None


def solicitation(target: IpAddress) -> bytes:
    """Build a message for an ICMPv6 socket, which adds the IP header and the checksum."""
    return _DISCOVERY.pack(_SOLICITATION, 0, 0, 0, target.packed)


def advertises(message: bytes, target: IpAddress, *, solicited_only: bool = False) -> bool:
    """True if a message from an ICMPv6 socket is an advertisement of the target."""
    kind, *_, flags, advertised = _DISCOVERY.unpack_from(message.ljust(_DISCOVERY.size, b"\0"))
    if solicited_only and not flags & _SOLICITED:
        return False
    return (kind, advertised) == (_ADVERTISEMENT, target.packed)


def build_answer(question: Question, *, hardware: bytes, asker_hardware: bytes) -> bytes:
    """Build the answer that the target has this hardware address."""
    asker, target = question
    if target.version == 4:
        return _ARP.pack(_ETHERNET_IPV4, _REPLY, hardware, target.packed, asker_hardware, asker.packed)
    if asker.is_unspecified:
        # Duplicate address detection (RFC 4861 section 7.2.4).
        return _advertisement(target, _ALL_NODES, _OVERRIDE, hardware)
    return _advertisement(target, asker, _SOLICITED | _OVERRIDE, hardware)


def multicast_solicitation(target: IpAddress, hardware: bytes) -> tuple[bytes, IpAddress]:
    """Build a solicitation that needs no route to its target, and return it with its destination."""
    solicited_node = IPv6Address("ff02::1:ff00:0") + (int(target) & 0xFFFFFF)
    return solicitation(target) + _SOURCE_LINK_LAYER_OPTION + hardware, solicited_node


def duplicate_probe(target: IpAddress, hardware: bytes) -> tuple[bytes, bytes]:
    """Build a question that changes no neighbour's cache, and return it with its hardware destination."""
    if target.version == 4:
        return arp_request(Question(IPv4Address(0), target), hardware), EVERYONE[4]
    _, group = multicast_solicitation(target, hardware)
    packet = Packet(IPv6Address(0), group, ICMP[6], solicitation(target), HOPS)
    return packet.encode(checksum_at=2), EVERYONE[6][:2] + group.packed[-4:]


def claims(packet: bytes, target: IpAddress) -> bool:
    """True if an ARP or IPv6 packet answers for the target."""
    if target.version == 4:
        return hardware_in_reply(packet, target) is not None
    return (found := decode_ip(packet)) is not None and advertises(found.body, target)


def announcements(address: IpAddress, hardware: bytes, *, is_router: bool = False) -> tuple[bytes, ...]:
    """Build the packets that make neighbours replace their cache entry for an address.

    ARP gets both a request and a reply, because systems differ in which they accept (RFC 5227 section 3).
    Without `is_router`, IPv6 hosts stop using the address as their default router (RFC 4861 section 7.2.5).
    """
    if address.version == 6:
        return (_advertisement(address, _ALL_NODES, _OVERRIDE | (_ROUTER if is_router else 0), hardware),)
    own = Question(address, address)
    return arp_request(own, hardware), build_answer(own, hardware=hardware, asker_hardware=hardware)


def _advertisement(target: IpAddress, destination: IpAddress, flags: int, hardware: bytes) -> bytes:
    body = _DISCOVERY.pack(_ADVERTISEMENT, 0, 0, flags, target.packed) + _TARGET_LINK_LAYER_OPTION + hardware
    return Packet(target, destination, ICMP[6], body, HOPS).encode(checksum_at=2)
