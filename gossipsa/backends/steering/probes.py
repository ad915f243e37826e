"""Packets with which the gateways exercise each other's steering.

A host cannot make a packet arrive on its own interface. So each gateway broadcasts probes on the LAN, which
the rules treat like a client's ESP, and drop just before they would leave. The receiver sees both their
arrival and their end, so it judges itself: a fault of another gateway can only keep probes from arriving.
"""

import socket
from collections.abc import Iterator
from contextlib import suppress

from gossipsa.backends.packets import bpf, ip
from gossipsa.backends.packets.link import ETH_P_ALL, open_packet_socket
from gossipsa.backends.packets.neighbours import EVERYONE
from gossipsa.backends.packets.udp import build_datagram
from gossipsa.backends.steering.rules import NAT_PORT, Steering
from gossipsa.identifiers import BOOT_ID_BYTES, Endpoint, IpAddress

_SPI_AT, _SENDER_AT = 28, 32
_PACKET_TYPE_AT = 0xFFFF_F004
"""SKF_AD_PKTTYPE."""
_SOL_PACKET, _PACKET_IGNORE_OUTGOING = 263, 23
_READ_MAX = 256


class Probes:
    """Sends probes, and sees those of other gateways before any filter of this host. Raises OSError."""

    def __init__(self, steering: Steering) -> None:
        self._steering = steering
        tests = [
            (bpf.LOAD_WORD, _PACKET_TYPE_AT, socket.PACKET_BROADCAST),
            (bpf.LOAD_WORD, bpf.ETHERTYPE_AT, ip.ETHERTYPES[4]),
            *bpf.has_address(ip.DESTINATION_AT[4], steering.public),
        ]
        self._link = open_packet_socket(program=[*bpf.if_all(tests, bpf.ACCEPT), bpf.DROP])
        self._link.setsockopt(_SOL_PACKET, _PACKET_IGNORE_OUTGOING, 1)
        self.close = self._link.close

    def send(self, interface: str, source: IpAddress, sender: bytes) -> None:
        """Broadcast one probe of each kind, and listen on the interface.

        Args:
            source: an address of this host on the LAN.
            sender: the daemon's instance ID.
        """
        self._link.bind((interface, ETH_P_ALL))
        ends = Endpoint(source, NAT_PORT), Endpoint(self._steering.public, NAT_PORT)
        for spi in self._steering.probes:
            datagram = build_datagram(*ends, spi.to_bytes(4) + sender)
            header = ip.Packet(source, self._steering.public, socket.IPPROTO_UDP, datagram).header()
            self._link.sendto(header + datagram, (interface, ip.ETHERTYPES[4], 0, 0, EVERYONE[4]))

    def arrived(self) -> Iterator[tuple[int, bytes]]:
        """Yield the SPI and the sender of each probe that has arrived since the last call."""
        with suppress(OSError):
            for _ in range(_READ_MAX):
                packet = self._link.recv(_SENDER_AT + BOOT_ID_BYTES)
                yield int.from_bytes(packet[_SPI_AT:_SENDER_AT]), packet[_SENDER_AT:]
