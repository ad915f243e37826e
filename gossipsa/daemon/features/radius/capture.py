"""Captures copies of the RADIUS packets between this host and its servers.

Only a packet socket sees what another process sends. Its filter runs in the kernel, so other traffic does not
wake the daemon.
"""

import socket
import struct
from collections.abc import Callable, Collection
from typing import NamedTuple

import trio

from gossipsa.backends.packets import bpf, ip
from gossipsa.backends.packets.link import ETH_P_ALL, open_packet_socket
from gossipsa.identifiers import Endpoint

_SO_RCVBUFFORCE = 33
_BUFFER_BYTES = 4 << 20
_PACKET_BYTES_MAX = 8_192
_AT_ONCE_MAX = 32
_UDP_HEADER_BYTES = 8


class Datagram(NamedTuple):
    source: Endpoint
    destination: Endpoint
    payload: bytes


def capture_filter(servers: Collection[Endpoint]) -> list[bpf.Instruction]:
    """Build a filter that accepts UDP to and from these endpoints."""
    program = []
    for server in servers:
        version = server.address.version
        # charon uses neither IP options nor extension headers.
        udp_at = ip.HEADER_BYTES[version]
        for address_at, port_at in ((ip.SOURCE_AT, udp_at), (ip.DESTINATION_AT, udp_at + 2)):
            tests = [
                (bpf.LOAD_HALF, bpf.ETHERTYPE_AT, ip.ETHERTYPES[version]),
                (bpf.LOAD_BYTE, ip.PROTOCOL_AT[version], socket.IPPROTO_UDP),
                (bpf.LOAD_HALF, port_at, server.port),
                *bpf.has_address(address_at[version], server.address),
            ]
            program += bpf.if_all(tests, bpf.ACCEPT)
    return [*program, bpf.DROP]


def decode_datagram(packet: bytes) -> Datagram | None:
    """Split an IP packet that has passed the filter. Returns None if it is truncated or not IP."""
    found = ip.decode_ip(packet)
    if found is None or len(found.body) < _UDP_HEADER_BYTES:
        return None
    source_port, destination_port = struct.unpack_from("!HH", found.body)
    source, destination = Endpoint(found.source, source_port), Endpoint(found.destination, destination_port)
    return Datagram(source, destination, found.body[_UDP_HEADER_BYTES:])


async def capture(
    servers: frozenset[Endpoint],
    take: Callable[[Datagram], None],
    *,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Pass the packets to and from the servers to `take`, until cancelled. Raises OSError."""
    with open_packet_socket(ETH_P_ALL, capture_filter(servers)) as link:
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
