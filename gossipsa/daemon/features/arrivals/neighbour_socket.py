"""A packet socket for ARP or for neighbour discovery, on all interfaces."""

import socket
import struct
from contextlib import suppress
from typing import NamedTuple

import trio

from gossipsa.backends.kernel.arp_filter import OWN_PRIORITY
from gossipsa.backends.packets import bpf, ip
from gossipsa.backends.packets.link import (
    ARPHRD_ETHER,
    ethernet_address,
    open_packet_socket,
    send_announcements,
)
from gossipsa.backends.packets.neighbours import ETHERTYPES, Question, build_answer, decode_question
from gossipsa.identifiers import IpAddress

_SOL_PACKET, _PACKET_ADD_MEMBERSHIP, _PACKET_MR_ALLMULTI = 263, 1, 2
_PACKET_BYTES_MAX = 256
_IS_SOLICITATION = ((bpf.LOAD_BYTE, ip.PROTOCOL_AT[6], ip.ICMP[6]), (bpf.LOAD_BYTE, ip.HEADER_BYTES[6], 135))
_SOLICITATIONS_ONLY = (*bpf.if_all(_IS_SOLICITATION, bpf.ACCEPT), bpf.DROP)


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
        self._socket = open_packet_socket(self._ethertype, _SOLICITATIONS_ONLY if version == 6 else ())
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, OWN_PRIORITY)
        self._joined: set[int] = set()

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
                question = decode_question(self._version, packet)
                if question is not None and link_type == ARPHRD_ETHER and kind <= socket.PACKET_MULTICAST:
                    return HeardQuestion(question, interface, sender, kind != socket.PACKET_HOST)

    def answer(self, heard: HeardQuestion) -> None:
        if (hardware := ethernet_address(heard.interface)) is not None:
            packet = build_answer(heard.question, hardware=hardware, asker_hardware=heard.asker_hardware)
            self._socket.sendto(packet, (heard.interface, self._ethertype, 0, 0, heard.asker_hardware))

    def announce(self, address: IpAddress, interface: str) -> None:
        """Does nothing on a link without hardware addresses."""
        send_announcements(self._socket, address, interface)
