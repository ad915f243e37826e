"""Packet sockets and hardware addresses. All functions raise OSError."""

import fcntl
import os
import socket
import struct
from pathlib import Path

from gossipsa.backends.packets import bpf
from gossipsa.backends.packets.neighbours import ETHERTYPES, EVERYONE, announcements
from gossipsa.config_files.input_files import path_exists
from gossipsa.identifiers import IpAddress

ETH_P_ALL = 3
ARPHRD_ETHER = 1
_IFF_NOARP = 0x80
_SIOCGIFFLAGS, _SIOCGIFHWADDR = 0x8913, 0x8927
_IFREQ = struct.Struct("=16sH6s16x")


def open_packet_socket(ethertype: int = 0, program: bpf.Program = ()) -> socket.socket:
    """Open a non-blocking socket for packets without link headers. Closing it blocks for milliseconds.

    It receives the packets of an ethertype that pass a filter, on all interfaces; by default none.
    """
    link = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, socket.htons(ethertype))
    try:
        if program:
            bpf.receive_only(link, program)
    except OSError:
        link.close()
        raise
    return link


def send_announcements(link: socket.socket, address: IpAddress, interface: str) -> None:
    """Tell all neighbours that an address is on this host. Does nothing unless the link is an Ethernet."""
    if hardware := ethernet_address(interface):
        forwarding = Path("/proc/sys/net/ipv6/conf", interface, "forwarding")
        is_router = address.version == 6 and path_exists(forwarding) and forwarding.read_text() != "0\n"
        for packet in announcements(address, hardware, is_router=is_router):
            link.sendto(packet, (interface, ETHERTYPES[address.version], 0, 0, EVERYONE[address.version]))


def ethernet_address(interface: str) -> bytes | None:
    """Return the current hardware address of an interface, if it is an Ethernet."""
    link_type, hardware = _query(interface, _SIOCGIFHWADDR)
    return hardware if link_type == ARPHRD_ETHER else None


def has_neighbour_discovery(interface: str) -> bool:
    """True for an Ethernet link that uses ARP, unlike a tunnel or PPP."""
    flags, _ = _query(interface, _SIOCGIFFLAGS)
    return not flags & _IFF_NOARP and ethernet_address(interface) is not None


def _query(interface: str, request: int) -> tuple[int, bytes]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as any_socket:
        answer = fcntl.ioctl(any_socket, request, _IFREQ.pack(os.fsencode(interface), 0, b""))
    _, number, data = _IFREQ.unpack(answer)
    return number, data
