"""Watches the public links of a lab for packets that should have been sealed.

One capture at the router, which is the other end of every public link. Its filter leaves out ESP, IKE and the
gateways' mesh; what of the rest is not housekeeping of the network is traffic in the clear.
"""

import dataclasses
import socket
import struct
from ipaddress import ip_address
from pathlib import Path

from gossipsa.backends.packets.hosts import PING_LABEL
from tests.lab import topology
from tests.lab.capture import IKE_PORTS, Tcpdump, read_frames
from tests.lab.gossipsa_configuration import MESH_PORT

_BGP_PORT = 179
_SEALED_PORTS = frozenset({*IKE_PORTS, MESH_PORT, _BGP_PORT})
"""And that of routers, which say nothing of what clients send."""
_FILTER = "(ip or ip6) and not (ip proto 50 or ip6 proto 50 or {ports})".format(
    ports=" or ".join(f"port {port}" for port in sorted(_SEALED_PORTS))
)
_LINK_TYPE_LINUX_SLL2 = 276
_SLL2_BYTES = 20
_IPV4_FRAGMENT_OFFSET = 0x1FFF
# Hop by hop, routing, destination options: those of mobile nodes stand before ESP.
_IPV6_OPTIONS, _IPV6_FRAGMENT = frozenset({0, 43, 60}), 44
# Unreachable, redirect, time exceeded, parameter problem: they quote the packet that they are about.
_ERRORS = frozenset(
    {(socket.IPPROTO_ICMP, kind) for kind in (3, 5, 11, 12)}
    | {(socket.IPPROTO_ICMPV6, kind) for kind in (1, 2, 3, 4)}
)
# Neighbours, routers and groups of a link.
_ICMPV6_HOUSEKEEPING = frozenset({*range(130, 138), 143})
_ICMP_HEADER_BYTES = 8


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class ClearPacket:
    """A packet that nobody sealed.

    Attributes:
        protocol: its number.
        quoted_by: source and destination of the ICMP error in which it was seen, if it was not seen itself.
    """

    wall_ns: int
    source: str
    destination: str
    protocol: int
    quoted_by: str = ""

    def __str__(self) -> str:
        quoted = f", quoted by an ICMP error {self.quoted_by}" if self.quoted_by else ""
        return f"{self.source} > {self.destination} protocol {self.protocol}{quoted}"


class ClearTextWatch:
    """Runs from its making to `stop`."""

    def __init__(self, path: Path, *, namespace: str = topology.ROUTER) -> None:
        self.path = path
        self._tcpdump = Tcpdump(namespace, "any", path, _FILTER)

    def stop(self) -> list[ClearPacket]:
        """End the watch and return what it saw, each packet as often as it passed an interface."""
        self._tcpdump.stop()
        return clear_packets(self.path.read_bytes())


def clear_packets(pcap: bytes) -> list[ClearPacket]:
    """Return the packets of a capture on the interface `any` that are neither sealed nor housekeeping."""
    found = []
    for wall_ns, frame in read_frames(pcap, link_type=_LINK_TYPE_LINUX_SLL2):
        packet = _clear(frame[_SLL2_BYTES:], wall_ns)
        if packet is not None:
            found.append(packet)
    return found


def _clear(packet: bytes, wall_ns: int) -> ClearPacket | None:
    """Judge an IP packet, or the beginning of one that an ICMP error quotes."""
    if packet[0] >> 4 == 4:
        addresses, protocol = (packet[12:16], packet[16:20]), packet[9]
        body = packet[(packet[0] & 0x0F) * 4 :]
        is_later_fragment = bool(struct.unpack_from("!H", packet, 6)[0] & _IPV4_FRAGMENT_OFFSET)
    else:
        addresses, protocol, body = (packet[8:24], packet[24:40]), packet[6], packet[40:]
        is_later_fragment = False
        while protocol in _IPV6_OPTIONS:
            protocol, body = body[0], body[8 * (1 + body[1]) :]
        if protocol == _IPV6_FRAGMENT:
            is_later_fragment = struct.unpack_from("!H", body, 2)[0] >= 8
            protocol, body = body[0], body[8:]
    # A later fragment has no ports to judge it by; the first one was judged. IGMP is about groups of a link.
    if is_later_fragment or protocol in (socket.IPPROTO_ESP, socket.IPPROTO_IGMP):
        return None
    if protocol in (socket.IPPROTO_UDP, socket.IPPROTO_TCP) and _SEALED_PORTS & {
        *struct.unpack_from("!HH", body)
    }:
        return None
    source, destination = (str(ip_address(address)) for address in addresses)
    icmp_type = body[0] if body else None
    if protocol == socket.IPPROTO_ICMPV6 and icmp_type in _ICMPV6_HOUSEKEEPING:
        return None
    if protocol in (socket.IPPROTO_ICMP, socket.IPPROTO_ICMPV6) and body[16:24] == PING_LABEL:
        # A gateway checks its link to the router.
        return None
    if (protocol, icmp_type) in _ERRORS:
        quoted = _clear(body[_ICMP_HEADER_BYTES:], wall_ns)
        return quoted and dataclasses.replace(quoted, quoted_by=f"{source} > {destination}")
    return ClearPacket(wall_ns=wall_ns, source=source, destination=destination, protocol=protocol)
