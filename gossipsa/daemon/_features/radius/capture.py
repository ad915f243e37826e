"""Captures copies of the RADIUS packets between this host and its servers.

Only a packet socket sees what another process sends. Its filter runs in the kernel, so other traffic does not
wake the daemon.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable, Collection
from ipaddress import ip_address
from typing import NamedTuple

import trio

from gossipsa.backends.kernel.xfrm.ike_sockets import Instruction, attach_filter
from gossipsa.identifiers import Endpoint

_ETH_P_ALL = 3
_SO_RCVBUFFORCE = 33
_BUFFER_BYTES = 4 << 20
_PACKET_BYTES_MAX = 8_192
_AT_ONCE_MAX = 32
_UDP_HEADER_BYTES = 8
# Classic BPF: loads of a word, half word or byte at a fixed offset, a comparison, and the result.
_LOAD = {4: 0x20, 2: 0x28, 1: 0x30}
_JUMP_EQUAL, _RETURN = 0x15, 0x06
_ETHER_TYPE = 0xFFFFF000
"""SKF_AD_OFF + SKF_AD_PROTOCOL."""


class _Layout(NamedTuple):
    """Offsets in an IP packet without options or extension headers, which charon does not use."""

    ether_type: int
    protocol: int
    source: int
    destination: int
    udp: int


_LAYOUTS = {4: _Layout(0x0800, 9, 12, 16, 20), 6: _Layout(0x86DD, 6, 8, 24, 40)}


class Datagram(NamedTuple):
    source: Endpoint
    destination: Endpoint
    payload: bytes


def capture_filter(servers: Collection[Endpoint]) -> list[Instruction]:
    """Build a filter that accepts UDP to and from these endpoints."""
    program = []
    for version, layout in _LAYOUTS.items():
        for server in (each for each in servers if each.address.version == version):
            words = [word for (word,) in struct.iter_unpack("!I", server.address.packed)]
            for address_at, port_at in ((layout.source, layout.udp), (layout.destination, layout.udp + 2)):
                tests = [
                    (2, _ETHER_TYPE, layout.ether_type),
                    (1, layout.protocol, socket.IPPROTO_UDP),
                    (2, port_at, server.port),
                    *((4, address_at + 4 * index, word) for index, word in enumerate(words)),
                ]
                for index, (size, offset, value) in enumerate(tests):
                    to_next_rule = 2 * (len(tests) - index) - 1
                    program.append(Instruction(_LOAD[size], 0, 0, offset))
                    program.append(Instruction(_JUMP_EQUAL, 0, to_next_rule, value))
                program.append(Instruction(_RETURN, 0, 0, _PACKET_BYTES_MAX))
    return [*program, Instruction(_RETURN, 0, 0, 0)]


def decode_datagram(packet: bytes) -> Datagram | None:
    """Split an IP packet that has passed the filter. Returns None if it is truncated or not IP."""
    layout = _LAYOUTS.get(packet[0] >> 4) if packet else None
    if layout is None or len(packet) < layout.udp + _UDP_HEADER_BYTES:
        return None
    size = layout.destination - layout.source
    source, destination = (ip_address(packet[at : at + size]) for at in (layout.source, layout.destination))
    source_port, destination_port = struct.unpack_from("!HH", packet, layout.udp)
    payload = packet[layout.udp + _UDP_HEADER_BYTES :]
    return Datagram(Endpoint(source, source_port), Endpoint(destination, destination_port), payload)


async def capture(
    servers: frozenset[Endpoint],
    take: Callable[[Datagram], None],
    *,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Pass the packets to and from the servers to `take`, until cancelled. Raises OSError.

    A few other packets may arrive before the filter is attached.
    """
    kind = socket.SOCK_DGRAM | socket.SOCK_NONBLOCK
    with socket.socket(socket.AF_PACKET, kind, socket.htons(_ETH_P_ALL)) as link:
        attach_filter(link, capture_filter(servers))
        link.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        task_status.started()
        while True:
            await trio.lowlevel.wait_readable(link)
            for _ in range(_AT_ONCE_MAX):
                try:
                    datagram = decode_datagram(link.recv(_PACKET_BYTES_MAX))
                except BlockingIOError:
                    break
                if datagram is not None:
                    take(datagram)
