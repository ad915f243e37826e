"""Sends IKE messages from the IKE daemon's ports, and captures copies of those that arrive there.

A raw IPPROTO_UDP socket can send any UDP header, and receives a copy of every UDP datagram for this host. A
classic BPF filter passes only IKE, so that ESP in UDP does not wake the daemon. A per-socket bypass policy
exempts the socket from IPsec, which would otherwise encrypt or block messages to a transport mode client.
"""

import errno
import os
import socket
import struct
from collections.abc import Sequence
from types import TracebackType
from typing import Any, Self

import trio

from gossipsa.backends.kernel.backend import IkeDatagram
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    SELECTOR,
    Action,
    Direction,
    Selector,
    UserPolicyInfo,
    UserPolicyInfoField,
    unpack_address,
)
from gossipsa.backends.kernel.xfrm.counters import XfrmCounters
from gossipsa.backends.packets import bpf
from gossipsa.backends.packets.bpf import Instruction
from gossipsa.backends.packets.udp import (
    IPPROTO_UDP,
    UdpHeaderError,
    build_datagram,
    read_datagram,
)
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint

NON_ESP_MARKER = bytes(4)
"""Precedes IKE messages on port 4500 (RFC 3948 section 2.2)."""

_PROBE_BYTES = 3
"""An address probe. What is shorter than the marker goes without it, like a NAT keepalive."""
_UDP_BYTES = 8
_RECEIVE_BYTES = 0x10000
_AT_ONCE_MAX = 64
"""How many messages to read before yielding to other tasks."""
_BUFFER_BYTES = 4 << 20
"""Holds the responses of a few thousand clients. The default buffer holds about 200."""
_SO_RCVBUFFORCE = 33
_IP_PKTINFO = 8
_IP_XFRM_POLICY = 17
_IP_TRANSPARENT = 19
_IPV6_TRANSPARENT = 75
_IPV6_RECVPKTINFO = 49
_IPV6_PKTINFO = 50
_IPV6_XFRM_POLICY = 35
_IPV4_HEADER_BYTES_MIN = 20


def ike_filter(family: int, *, ike_port: int, nat_port: int) -> tuple[Instruction, ...]:
    """Build a filter that accepts UDP to `ike_port`, and IKE or an address probe to `nat_port`.

    Raw IPv4 sockets see the IP header, raw IPv6 sockets do not. A load past the end drops the datagram.
    """
    find_udp = bpf.SET_X_TO_HEADER_LENGTH if family == socket.AF_INET else bpf.SET_X
    return (
        Instruction(find_udp, 0, 0, 0),
        Instruction(bpf.LOAD_HALF_AFTER_X, 0, 0, 2),  # destination port
        Instruction(bpf.JUMP_IF_EQUAL, 5, 0, ike_port),
        Instruction(bpf.JUMP_IF_EQUAL, 0, 5, nat_port),
        Instruction(bpf.LOAD_HALF_AFTER_X, 0, 0, 4),  # length
        Instruction(bpf.JUMP_IF_EQUAL, 2, 0, _UDP_BYTES + _PROBE_BYTES),
        Instruction(bpf.LOAD_WORD_AFTER_X, 0, 0, 8),  # first bytes of the payload
        Instruction(bpf.JUMP_IF_EQUAL, 0, 1, 0),
        Instruction(bpf.RETURN, 0, 0, _RECEIVE_BYTES),
        bpf.DROP,
    )


def bypass_policy(family: int, direction: Direction) -> bytes:
    """Build the xfrm_userpolicy_info that exempts a socket from all IPsec policies."""
    selector = SELECTOR.pack(*Selector(family=family))
    return UserPolicyInfoField.layout.pack(
        *UserPolicyInfo(selector=selector, direction=direction, action=Action.ALLOW)
    )


class IkeSockets:
    """A raw socket for each address family that this kernel has.

    Args:
        received: the channel for captured messages. If it is full, the message is dropped and counted.

    Raises:
        KernelError: on construction, without CAP_NET_RAW or CAP_NET_ADMIN.
    """

    def __init__(
        self,
        received: trio.MemorySendChannel[IkeDatagram],
        counters: XfrmCounters,
        *,
        ike_port: int,
        nat_port: int,
    ) -> None:
        self._received = received
        self._counters = counters
        self._nat_port = nat_port
        self._sockets: dict[int, socket.socket] = {}
        try:
            for family in (socket.AF_INET, socket.AF_INET6):
                program = ike_filter(family, ike_port=ike_port, nat_port=nat_port)
                plain = open_raw_socket(family, IPPROTO_UDP, program)
                if plain is not None:
                    self._sockets[family] = plain
        except KernelError:
            self.close()
            raise

    def close(self) -> None:
        for raw in self._sockets.values():
            raw.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    async def send(self, *, source: Endpoint, destination: Endpoint, data: bytes) -> None:
        """Send an IKE message. Waits only if the send buffer is full. Raises KernelError."""
        family = socket.AF_INET if destination.address.version == 4 else socket.AF_INET6
        raw = self._sockets.get(family)
        if raw is None:
            raise KernelError(
                f"cannot send IKE to {destination}: there is no raw socket for its address family",
                errno=errno.EAFNOSUPPORT,
            )
        is_marked = source.port == self._nat_port and len(data) > _PROBE_BYTES
        payload = NON_ESP_MARKER + data if is_marked else data
        try:
            datagram = build_datagram(source, destination, payload)
        except ValueError as error:
            raise KernelError(f"cannot send IKE to {destination}: {error}", errno=errno.EMSGSIZE) from error
        ancillary = _from_address(source)
        try:
            while True:
                try:
                    raw.sendmsg([datagram], ancillary, 0, (str(destination.address), 0))
                    return
                except BlockingIOError:
                    await trio.lowlevel.wait_writable(raw)
        except OSError as error:
            raise KernelError(
                f"cannot send IKE from {source} to {destination}: {error.strerror}",
                errno=error.errno or errno.EIO,
            ) from error

    def redeliver(self, message: IkeDatagram) -> None:
        """Send a captured message to this host's IKE port again, with its original source.

        Raises:
            KernelError: the host refuses, for example because it no longer has the destination address.
        """
        source, destination = message.source, message.destination
        family = socket.AF_INET if destination.address.version == 4 else socket.AF_INET6
        level, option = (
            (socket.IPPROTO_IP, _IP_TRANSPARENT)
            if family == socket.AF_INET
            else (socket.IPPROTO_IPV6, _IPV6_TRANSPARENT)
        )
        payload = NON_ESP_MARKER + message.data if destination.port == self._nat_port else message.data
        to = (str(destination.address), 0)
        try:
            # Binding fails if the address has left this host, unless net.ipv4.ip_nonlocal_bind is set.
            with socket.socket(family, socket.SOCK_DGRAM) as local:
                local.bind(to)
            raw = self._sockets[family]
            raw.setsockopt(level, option, 1)
            try:
                raw.sendmsg([build_datagram(source, destination, payload)], _from_address(source), 0, to)
            finally:
                raw.setsockopt(level, option, 0)
        except OSError as error:
            raise KernelError(
                f"cannot deliver IKE from {source} to {destination} again: {error.strerror}",
                errno=error.errno or errno.EIO,
            ) from error

    async def run(self) -> None:
        """Capture incoming IKE messages until cancelled."""
        async with trio.open_nursery() as nursery:
            for family, raw in self._sockets.items():
                nursery.start_soon(self._receive, family, raw)

    async def _receive(self, family: int, raw: socket.socket) -> None:
        while True:
            await trio.lowlevel.wait_readable(raw)
            for _ in range(_AT_ONCE_MAX):
                address: Any
                try:
                    packet, ancillary, _, address = raw.recvmsg(_RECEIVE_BYTES, 64)
                except BlockingIOError:
                    break
                self._take(family, packet, ancillary, address[0])

    def _take(self, family: int, packet: bytes, ancillary: list[tuple[int, int, bytes]], source: str) -> None:
        try:
            if family == socket.AF_INET:
                message = decode_ipv4(packet, nat_port=self._nat_port)
            else:
                message = decode_ipv6(packet, source, ancillary, nat_port=self._nat_port)
        except UdpHeaderError:
            self._counters.malformed_ike_datagrams += 1
            return
        try:
            self._received.send_nowait(message)
        except trio.WouldBlock:
            self._counters.dropped_ike_messages += 1


def _from_address(source: Endpoint) -> list[tuple[int, int, bytes]]:
    """Return the ancillary data that sets a datagram's source address."""
    if source.address.version == 4:
        return [(socket.IPPROTO_IP, _IP_PKTINFO, struct.pack("=i4s4s", 0, source.address.packed, bytes(4)))]
    return [(socket.IPPROTO_IPV6, _IPV6_PKTINFO, struct.pack("=16si", source.address.packed, 0))]


def decode_ipv4(packet: bytes, *, nat_port: int) -> IkeDatagram:
    """Decode what a raw IPv4 socket received, IP header included.

    Raises:
        UdpHeaderError: truncated, or without the non-ESP marker on `nat_port`.
    """
    if len(packet) < _IPV4_HEADER_BYTES_MIN or len(packet) < (packet[0] & 15) * 4:
        raise UdpHeaderError("packet is shorter than its IP header")
    source, destination = (unpack_address(packet[offset : offset + 4], socket.AF_INET) for offset in (12, 16))
    source_port, destination_port, payload = read_datagram(packet[(packet[0] & 15) * 4 :])
    return IkeDatagram(
        Endpoint(source, source_port),
        Endpoint(destination, destination_port),
        _without_marker(payload, is_marked=destination_port == nat_port),
    )


def decode_ipv6(
    datagram: bytes, source: str, ancillary: list[tuple[int, int, bytes]], *, nat_port: int
) -> IkeDatagram:
    """Decode what a raw IPv6 socket received: no IP header, and the destination in ancillary data.

    Raises:
        UdpHeaderError: as `decode_ipv4`, or no destination.
    """
    for level, kind, value in ancillary:
        if (level, kind) == (socket.IPPROTO_IPV6, _IPV6_PKTINFO) and len(value) >= 16:
            destination = unpack_address(value[:16], socket.AF_INET6)
            break
    else:
        raise UdpHeaderError("UDP datagram has no destination address")
    source_port, destination_port, payload = read_datagram(datagram)
    packed_source = socket.inet_pton(socket.AF_INET6, source.partition("%")[0])
    return IkeDatagram(
        Endpoint(unpack_address(packed_source, socket.AF_INET6), source_port),
        Endpoint(destination, destination_port),
        _without_marker(payload, is_marked=destination_port == nat_port),
    )


def _without_marker(payload: bytes, *, is_marked: bool) -> bytes:
    if not is_marked or len(payload) == _PROBE_BYTES:
        return payload
    if not payload.startswith(NON_ESP_MARKER):
        raise UdpHeaderError("datagram without the non-ESP marker")
    return payload[len(NON_ESP_MARKER) :]


def open_raw_socket(family: int, protocol: int, program: Sequence[Instruction]) -> socket.socket | None:
    """Open a filtered raw socket that bypasses IPsec. Returns None if the kernel lacks the family.

    Raises:
        KernelError: without CAP_NET_RAW or CAP_NET_ADMIN.
    """
    try:
        raw = socket.socket(family, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)
    except OSError as error:
        if error.errno == errno.EAFNOSUPPORT:
            return None
        raise _to_error(error, "CAP_NET_RAW") from error
    try:
        raw.setblocking(False)
        bpf.receive_only(raw, program)
        if family == socket.AF_INET:
            level, option = socket.IPPROTO_IP, _IP_XFRM_POLICY
        else:
            level, option = socket.IPPROTO_IPV6, _IPV6_XFRM_POLICY
            raw.setsockopt(socket.IPPROTO_IPV6, _IPV6_RECVPKTINFO, 1)
        raw.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
        for direction in (Direction.IN, Direction.OUT):
            raw.setsockopt(level, option, bypass_policy(family, direction))
    except OSError as error:
        raw.close()
        raise _to_error(error, "CAP_NET_ADMIN") from error
    return raw


def _to_error(error: OSError, capability: str) -> KernelError:
    hint = f"; {capability} is needed in this network namespace" if error.errno == errno.EPERM else ""
    return KernelError(
        f"cannot open a raw socket: {os.strerror(error.errno or 0)}{hint}", errno=error.errno or 0
    )
