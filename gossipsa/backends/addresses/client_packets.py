"""Detects that clients send to a service address: plain ESP, ESP in UDP, or NAT keepalives.

Raw sockets receive copies of incoming packets. They are open only while the core waits for clients, and a
filter passes only packets from those clients' addresses, or with their SPIs.
"""

import logging
import math
import socket
import struct
from collections.abc import Awaitable, Callable, Iterable
from typing import Any

import trio

from gossipsa.backends.kernel.xfrm.codec.uapi import family_of, unpack_address
from gossipsa.backends.kernel.xfrm.ike_sockets import open_raw_socket
from gossipsa.backends.packets import bpf
from gossipsa.backends.packets.bpf import Instruction
from gossipsa.core.model.effects import ListenForClients
from gossipsa.core.model.inputs import ClientHeard, Input
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint, IpAddress

logger = logging.getLogger(__name__)

_IKE_PORTS = (500, 4500)
_SOURCES_MAX = 1_000
"""Addresses and SPIs per filter, within `net.core.optmem_max`. Further ones wait until others are heard."""
_QUICK_CHANGES, _CHANGE_S = 4, 1.0
"""A filter may change this often at once, and then once in this time. Freeing one flushes all TLBs."""
_AT_ONCE_MAX = 64
_PAUSE_S = 0.02
"""Pause between reads. One packet per client is enough, so it does not matter if the socket overflows."""
_READ_BYTES = 128
_BUFFER_BYTES = 128 << 10
_IPV6_PKTINFO = 50
_PORTS = struct.Struct("!HH")
_UDP_BYTES, _UDP_AND_ESP_BYTES = 8, 16
_SOURCE_AT = {socket.AF_INET: 12, socket.AF_INET6: 8 + 12}
"""Offset in the IP header of the source address, or for IPv6 of its last four bytes."""


class ClientPackets:
    """Carries out the effect `ListenForClients`.

    Args:
        tell: passes an input to the core; may block.
    """

    def __init__(self, tell: Callable[[Input], Awaitable[None]]) -> None:
        self._tell = tell
        self._awaited: dict[IpAddress, ListenForClients] = {}
        self._changed = trio.Event()
        self._has_warned = False

    def listen(self, effect: ListenForClients) -> None:
        """Replace the set of clients to watch for at one service address."""
        if effect.sources:
            self._awaited[effect.address] = effect
        else:
            self._awaited.pop(effect.address, None)
        self._changed.set()
        self._changed = trio.Event()

    async def run(self) -> None:
        """Listen for the awaited clients until cancelled."""
        async with trio.open_nursery() as nursery:
            for family in (socket.AF_INET, socket.AF_INET6):
                for protocol in (socket.IPPROTO_UDP, socket.IPPROTO_ESP):
                    nursery.start_soon(self._watch, family, protocol)

    def _sources(self, family: int) -> list[IpAddress]:
        return [each for effect in self._effects(family) for each in effect.sources]

    def _effects(self, family: int) -> list[ListenForClients]:
        return [effect for at, effect in self._awaited.items() if family_of(at) == family]

    async def _watch(self, family: int, protocol: int) -> None:
        """Keep one socket open while clients are awaited. Reopening it would discard the unread packets."""
        while True:
            if self._sources(family) and (raw := self._open(family, protocol)) is not None:
                with raw:
                    async with trio.open_nursery() as nursery:
                        nursery.start_soon(self._hear, raw, family, protocol)
                        await self._follow_sources(raw, family, protocol)
                        nursery.cancel_scope.cancel()
            else:
                await self._changed.wait()

    async def _follow_sources(self, raw: socket.socket, family: int, protocol: int) -> None:
        watched: tuple[list[IpAddress], list[int]] = [], []
        allowed_s = -math.inf
        while sources := self._sources(family)[:_SOURCES_MAX]:
            changed = self._changed
            spis = [spi for each in self._effects(family) for spi in each.spis][: _SOURCES_MAX - len(sources)]
            if (sources, spis) != watched:
                watched = sources, spis
                # The SPIs come last, because a load beyond the end of a keepalive drops the packet.
                self._set_filter(
                    raw, source_filter(family, sources)[:-1] + _spi_filter(family, protocol, spis)
                )
                allowed_s = max(allowed_s, trio.current_time() - _QUICK_CHANGES * _CHANGE_S) + _CHANGE_S
                await trio.sleep_until(allowed_s)
            await changed.wait()

    def _open(self, family: int, protocol: int) -> socket.socket | None:
        try:
            return open_raw_socket(family, protocol, [bpf.DROP])
        except KernelError as error:
            self._warn(error)
            return None

    def _set_filter(self, raw: socket.socket, program: list[Instruction]) -> None:
        try:
            bpf.replace_filter(raw, program)
        except OSError as error:
            self._warn(error)

    def _warn(self, error: Exception) -> None:
        if not self._has_warned:
            logger.warning(
                "cannot watch for ESP packets and NAT keepalives, so clients of service addresses are "
                "detected only by their IKE messages: %s",
                error,
            )
        self._has_warned = True

    async def _hear(self, raw: socket.socket, family: int, protocol: int) -> None:
        # A packet is evidence of a path only while it is recent, so the socket must not hold a backlog.
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
        while True:
            await trio.lowlevel.wait_readable(raw)
            heard: dict[ClientHeard, None] = {}
            for _ in range(_AT_ONCE_MAX):
                try:
                    packet, ancillary, _, sender = raw.recvmsg(_READ_BYTES, 64)
                except BlockingIOError:
                    break
                heard.update(dict.fromkeys(decode_client_packet(family, protocol, packet, ancillary, sender)))
            for each in heard:
                if each.destination.address in self._awaited:
                    await self._tell(each)
            await trio.sleep(_PAUSE_S)


def source_filter(family: int, sources: Iterable[IpAddress]) -> list[Instruction]:
    """Build a BPF filter that accepts packets from these addresses, comparing their last four bytes."""
    program = [
        Instruction(bpf.LOAD_WORD, 0, 0, bpf.NETWORK_HEADER_AT + _SOURCE_AT[socket.AddressFamily(family)])
    ]
    words = dict.fromkeys(int.from_bytes(source.packed[-4:], "big") for source in sources)
    return program + _accept_only(list(words)[:_SOURCES_MAX])


def _spi_filter(family: int, protocol: int, spis: list[int]) -> list[Instruction]:
    """Build a BPF filter that accepts ESP with these SPIs. Only IPv4 sockets see the IP header."""
    return [
        Instruction(bpf.SET_X_TO_HEADER_LENGTH if family == socket.AF_INET else bpf.SET_X, 0, 0, 0),
        Instruction(bpf.LOAD_WORD_AFTER_X, 0, 0, 0 if protocol == socket.IPPROTO_ESP else _UDP_BYTES),
        *_accept_only(spis),
    ]


def _accept_only(watched: list[int]) -> list[Instruction]:
    """Compile code that accepts a packet if the loaded word is one of these, and otherwise drops it."""
    return [*bpf.if_among(watched, Instruction(bpf.RETURN, 0, 0, _READ_BYTES)), bpf.DROP]


def decode_client_packet(
    family: int, protocol: int, packet: bytes, ancillary: list[tuple[int, int, bytes]], sender: Any
) -> tuple[ClientHeard, ...]:
    """Return a packet's source and destination as `ClientHeard` inputs; none if it is malformed.

    Plain ESP has no ports, so it yields one input for each port that its IKE_SA may use.
    """
    if family == socket.AF_INET:
        if len(packet) < 20:
            return ()
        source, destination = (unpack_address(packet[at : at + 4], family) for at in (12, 16))
        packet = packet[(packet[0] & 15) * 4 :]
    else:
        told = [
            value for level, kind, value in ancillary if (level, kind) == (socket.IPPROTO_IPV6, _IPV6_PKTINFO)
        ]
        if not told:
            return ()
        source = unpack_address(socket.inet_pton(family, sender[0].partition("%")[0]), family)
        destination = unpack_address(told[0][:16], family)
    if protocol == socket.IPPROTO_ESP:
        ports = [(port, port) for port in _IKE_PORTS]
        spi = int.from_bytes(packet[:4])
    elif len(packet) >= _PORTS.size:
        ports = [_PORTS.unpack_from(packet)]
        spi = int.from_bytes(packet[8:12]) if len(packet) >= _UDP_AND_ESP_BYTES else 0
    else:
        return ()
    return tuple(
        ClientHeard(source=Endpoint(source, from_port), destination=Endpoint(destination, to_port), spi=spi)
        for from_port, to_port in ports
    )
