"""Asks a router for its hardware address, which finds a link that has a carrier but passes no frames.

A router may filter pings, but it cannot route for this host without answering ARP or neighbour discovery.
"""

from __future__ import annotations

import fcntl
import socket
import struct
from contextlib import suppress

import trio

from gossipsa.daemon._features.tracking.service_links import Router

_ETHERTYPE_ARP = 0x0806
_ARPHRD_ETHER, _IFF_NOARP = 1, 0x80
_SIOCGIFFLAGS, _SIOCGIFHWADDR = 0x8913, 0x8927
_IFREQ = struct.Struct("=16sH22x")
_BROADCAST = b"\xff" * 6
_ARP = struct.Struct("!8s6s4s6s4s")
"""Address types and operation; the sender's hardware and IP address; the target's."""
_ARP_REQUEST, _ARP_REPLY = bytes.fromhex("0001080006040001"), bytes.fromhex("0001080006040002")
_DISCOVERY = struct.Struct("!B7x16s")
"""ICMPv6 type and target address. The kernel fills in the checksum."""
_SOLICITATION, _ADVERTISEMENT = 135, 136
_HOPS = 255
_READ_BYTES = 64
_READ_AT_ONCE = 1_024


def has_neighbour_discovery(interface: str) -> bool:
    """True for an Ethernet link that uses ARP, unlike a tunnel or PPP. Raises OSError."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        request = _IFREQ.pack(interface.encode(), 0)
        flags, kind = (
            _IFREQ.unpack(fcntl.ioctl(any_socket, query, request))[1]
            for query in (_SIOCGIFFLAGS, _SIOCGIFHWADDR)
        )
    return bool(kind == _ARPHRD_ETHER and not flags & _IFF_NOARP)


class RouterProbe:
    """Probes one router. Its socket stays open, because closing a packet socket blocks for milliseconds.

    Raises:
        OSError: the socket cannot be opened.
    """

    def __init__(self, interface: str, router: Router) -> None:
        self.router = router
        self._interface = interface
        self._hardware = _BROADCAST
        """Requests are unicast while the router answers, so that they disturb no other host."""
        if router.address.version == 4:
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK, 0)
        else:
            kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
            self._socket = socket.socket(socket.AF_INET6, kind, socket.IPPROTO_ICMPV6)
            self._socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, _HOPS)

    def close(self) -> None:
        self._socket.close()

    async def ask(self, *, timeout_s: float) -> bool:
        """Send one request. Returns True if the router has answered since the previous call."""
        with suppress(OSError):
            self._send()
            with trio.move_on_after(timeout_s):
                while True:
                    await trio.lowlevel.wait_readable(self._socket)
                    if self._read():
                        return True
        # A stall of this process must not look like a silent router.
        return self._read()

    def _send(self) -> None:
        address, source = self.router
        if address.version == 6:
            destination = (str(address), 0, 0, socket.if_nametoindex(self._interface))
            self._socket.sendto(_DISCOVERY.pack(_SOLICITATION, address.packed), destination)
            return
        # Binding again follows an interface that was deleted and created, and is free otherwise.
        self._socket.bind((self._interface, _ETHERTYPE_ARP))
        own = self._socket.getsockname()[4]
        hardware, self._hardware = self._hardware, _BROADCAST
        request = _ARP.pack(_ARP_REQUEST, own, source.packed, bytes(6), address.packed)
        self._socket.sendto(request, (self._interface, _ETHERTYPE_ARP, 0, 0, hardware))

    def _read(self) -> bool:
        has_answered = False
        with suppress(OSError):
            for _ in range(_READ_AT_ONCE):
                has_answered |= self._is_answer(*self._socket.recvfrom(_READ_BYTES))
        return has_answered

    def _is_answer(self, packet: bytes, sender: tuple[object, ...]) -> bool:
        address, packet = self.router.address, packet.ljust(_READ_BYTES, b"\0")
        if address.version == 6:
            # Routers on different links may have the same link-local address.
            is_on_link = sender[3] in (0, socket.if_nametoindex(self._interface))
            return is_on_link and _DISCOVERY.unpack_from(packet) == (_ADVERTISEMENT, address.packed)
        operation, hardware, answering, _, _ = _ARP.unpack_from(packet)
        if (operation, answering) != (_ARP_REPLY, address.packed):
            return False
        self._hardware = hardware
        return True
