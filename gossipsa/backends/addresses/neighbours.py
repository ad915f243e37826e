"""Announces on a LAN that an address has moved to this host, so that neighbours update their caches.

IPv4 uses gratuitous ARP, both as request and as reply, because systems differ in which one they accept (RFC
5227 section 3). IPv6 uses an unsolicited neighbour advertisement with the Override flag (RFC 4861 section
7.2.6).
"""

from __future__ import annotations

import errno
import socket
import struct

from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress

ETHERTYPE_ARP = 0x0806
_ETHERNET = 1
_BROADCAST = b"\xff" * 6
_REQUEST, _REPLY = 1, 2
_ARP = struct.Struct("!HHBBH6s4s6s4s")
_ADVERTISEMENT = struct.Struct("!BBHI16sBB6s")
_NEIGHBOUR_ADVERTISEMENT = 136
_OVERRIDE = 0x20000000
_TARGET_LINK_LAYER_ADDRESS = 2
_ALL_NODES = "ff02::1"
_HOPS = 255
"""Receivers ignore an advertisement with any other hop limit, because it may come from another link."""


def arp_announcements(address: IpAddress, hardware: bytes) -> tuple[bytes, bytes]:
    """Build the broadcast frames of a gratuitous ARP request and reply."""
    frames = []
    for operation, target in ((_REQUEST, bytes(6)), (_REPLY, hardware)):
        packet = _ARP.pack(
            _ETHERNET, 0x0800, 6, 4, operation, hardware, address.packed, target, address.packed
        )
        frames.append(_BROADCAST + hardware + ETHERTYPE_ARP.to_bytes(2, "big") + packet)
    return frames[0], frames[1]


def advertisement(address: IpAddress, hardware: bytes) -> bytes:
    """Build an unsolicited neighbour advertisement. The kernel fills in the ICMPv6 checksum."""
    return _ADVERTISEMENT.pack(
        _NEIGHBOUR_ADVERTISEMENT,
        0,
        0,
        _OVERRIDE,
        address.packed,
        _TARGET_LINK_LAYER_ADDRESS,
        1,
        hardware,
    )


def announce(address: IpAddress, interface: int) -> None:
    """Send one announcement to all neighbours. Does nothing on a link without hardware addresses.

    Raises:
        KernelError: sending failed.
    """
    try:
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 0) as link:
            link.bind((socket.if_indextoname(interface), 0))
            hardware = link.getsockname()[4]
            if len(hardware) != 6 or not any(hardware):
                return
            if address.version == 4:
                for frame in arp_announcements(address, hardware):
                    link.send(frame)
                return
        with socket.socket(
            socket.AF_INET6, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMPV6
        ) as raw:
            raw.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, _HOPS)
            source = (socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, address.packed + struct.pack("=i", interface))
            raw.sendmsg([advertisement(address, hardware)], [source], 0, (_ALL_NODES, 0, 0, interface))
    except OSError as error:
        raise KernelError(
            f"cannot announce {address} on the LAN: {error.strerror}", errno=error.errno or errno.EIO
        ) from None
