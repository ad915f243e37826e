"""A packet socket for ARP or for neighbour discovery, on all interfaces."""

from __future__ import annotations

import fcntl
import os
import socket
import struct
from contextlib import suppress
from typing import NamedTuple

import trio

from gossipsa.backends.kernel.xfrm.ike_sockets import attach_filter
from gossipsa.daemon._features.arrivals import neighbour_packets
from gossipsa.daemon._features.arrivals.neighbour_packets import ETHERTYPES, EVERYONE, Question
from gossipsa.identifiers import IpAddress

_SIOCGIFHWADDR = 0x8927
_SOL_PACKET, _PACKET_ADD_MEMBERSHIP, _PACKET_MR_ALLMULTI = 263, 1, 2
_ETHERNET = 1
_PACKET_BYTES_MAX = 256
_SOLICITATIONS_ONLY = (
    # Classic BPF: accept if the next header (byte 6) is ICMPv6, and the ICMPv6 type (byte 40) is 135.
    (0x30, 0, 0, 6),
    (0x15, 0, 3, 58),
    (0x30, 0, 0, 40),
    (0x15, 0, 1, 135),
    (0x06, 0, 0, _PACKET_BYTES_MAX),
    (0x06, 0, 0, 0),
)


class HeardQuestion(NamedTuple):
    """A question, and where it came from."""

    question: Question
    interface: str
    asker_hardware: bytes
    is_broadcast: bool


class NeighbourSocket:
    """Receives questions of one IP version, and sends answers and announcements. Methods raise OSError."""

    def __init__(self, version: int) -> None:
        self._version = version
        self._ethertype = ETHERTYPES[version]
        self._socket = socket.socket(
            socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, socket.htons(self._ethertype)
        )
        self._joined: set[int] = set()
        if version == 6:
            attach_filter(self._socket, _SOLICITATIONS_ONLY)

    def close(self) -> None:
        self._socket.close()

    def receive_multicast(self, interface: int) -> None:
        """Have an interface pass on all multicast, because solicitations go to one group for each target."""
        if interface not in self._joined:
            request = struct.pack("iHH8s", interface, _PACKET_MR_ALLMULTI, 0, b"")
            self._socket.setsockopt(_SOL_PACKET, _PACKET_ADD_MEMBERSHIP, request)
            self._joined.add(interface)

    async def receive(self) -> HeardQuestion:
        """Wait for a question that was sent to this host, or to all hosts of an Ethernet."""
        while True:
            await trio.lowlevel.wait_readable(self._socket)
            with suppress(BlockingIOError):
                packet, (interface, _, kind, link_type, sender) = self._socket.recvfrom(_PACKET_BYTES_MAX)
                question = neighbour_packets.decode_question(self._version, packet)
                if question is not None and link_type == _ETHERNET and kind <= socket.PACKET_MULTICAST:
                    return HeardQuestion(question, interface, sender, kind != socket.PACKET_HOST)

    def answer(self, heard: HeardQuestion) -> None:
        if (hardware := _hardware_of(heard.interface)) is not None:
            packet = neighbour_packets.build_answer(
                heard.question, hardware=hardware, asker_hardware=heard.asker_hardware
            )
            self._socket.sendto(packet, (heard.interface, self._ethertype, 0, 0, heard.asker_hardware))

    def announce(self, address: IpAddress, interface: str) -> None:
        """Does nothing on a link without hardware addresses."""
        if (hardware := _hardware_of(interface)) is not None:
            for packet in neighbour_packets.announcements(address, hardware):
                self._socket.sendto(packet, (interface, self._ethertype, 0, 0, EVERYONE[self._version]))


def _hardware_of(interface: str) -> bytes | None:
    """Return the current hardware address of an Ethernet interface."""
    # An ioctl, because closing a packet socket that is bound to the interface would block for milliseconds.
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as any_socket:
        answer = fcntl.ioctl(any_socket, _SIOCGIFHWADDR, struct.pack("40s", os.fsencode(interface)))
    link_type, hardware = struct.unpack_from("H6s", answer, 16)
    return bytes(hardware) if link_type == _ETHERNET else None
