"""Asks a router for its hardware address, which finds a link that has a carrier but passes no frames.

A router may filter pings, but it cannot route for this host without answering ARP or neighbour discovery.
"""

import socket
from contextlib import suppress
from typing import NamedTuple

import trio

from gossipsa.backends.packets import neighbours
from gossipsa.backends.packets.link import ethernet_address, open_packet_socket
from gossipsa.identifiers import IpAddress

_ETHERTYPE_ARP, _BROADCAST = neighbours.ETHERTYPES[4], neighbours.EVERYONE[4]
_READ_BYTES = 64
_READ_AT_ONCE = 1_024


class Router(NamedTuple):
    """A next hop on a link."""

    address: IpAddress
    source: IpAddress
    """This host's address on the link."""


class RouterProbe:
    """Probes one router.

    Args:
        solicited_only: ignore announcements, which a host also sends if it receives nothing.

    Raises:
        OSError: the socket cannot be opened.
    """

    def __init__(self, interface: str, router: Router, *, solicited_only: bool = False) -> None:
        self._solicited_only = solicited_only
        self.router = router
        self._interface = interface
        self._hardware = _BROADCAST
        """Requests are unicast while the router answers, so that they disturb no other host."""
        if router.address.version == 4:
            self._socket = open_packet_socket()
        else:
            kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
            self._socket = socket.socket(socket.AF_INET6, kind, socket.IPPROTO_ICMPV6)
            self._socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, neighbours.HOPS)
            self._socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, neighbours.HOPS)
            self._socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)

    def close(self) -> None:
        """Returns at once. Closing a packet socket blocks for milliseconds, and longer on a busy host."""
        trio.lowlevel.start_thread_soon(self._socket.close, lambda _: None)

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
            if source.is_unspecified and (ours := ethernet_address(self._interface)):
                # This host may have no address in the target's subnet.
                request, group = neighbours.multicast_solicitation(address, ours)
                with suppress(OSError):
                    self._socket.sendto(request, (str(group), *destination[1:]))
                    return
            self._socket.sendto(neighbours.solicitation(address), destination)
            return
        # Binding again follows an interface that was deleted and created, and is free otherwise.
        self._socket.bind((self._interface, _ETHERTYPE_ARP))
        own = self._socket.getsockname()[4]
        hardware, self._hardware = self._hardware, _BROADCAST
        request = neighbours.arp_request(neighbours.Question(source, address), own)
        self._socket.sendto(request, (self._interface, _ETHERTYPE_ARP, 0, 0, hardware))

    def _read(self) -> bool:
        has_answered = False
        with suppress(OSError):
            for _ in range(_READ_AT_ONCE):
                has_answered |= self._is_answer(*self._socket.recvfrom(_READ_BYTES))
        return has_answered

    def _is_answer(self, packet: bytes, sender: tuple[object, ...]) -> bool:
        address = self.router.address
        if address.version == 6:
            # Routers on different links may have the same link-local address.
            is_on_link = sender[3] in (0, socket.if_nametoindex(self._interface))
            return is_on_link and neighbours.advertises(packet, address, solicited_only=self._solicited_only)
        if self._solicited_only and sender[2] != socket.PACKET_HOST:
            return False
        if (hardware := neighbours.hardware_in_reply(packet, address)) is None:
            return False
        self._hardware = hardware
        return True
