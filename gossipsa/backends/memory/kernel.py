"""An in-memory kernel with its own ESP-in-UDP data plane, for demos and tests.

One UDP socket stands in for the gateway's port 4500. A datagram that starts with four zero bytes is IKE (RFC
3948 section 2.2), and one of a single byte is a NAT keepalive. Anything else is ESP, whose payload is
decrypted and echoed through the opposite SA. Each service address has another such socket.
"""

import errno
import math
import os
import socket
from collections import deque
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import lru_cache
from ipaddress import ip_address
from socket import AF_INET, AF_INET6, SOCK_DGRAM

import msgspec
import trio

from gossipsa.backends.kernel.backend import (
    Answer,
    BlockedTraffic,
    ClientRoute,
    Destination,
    IkeDatagram,
    KernelSa,
    NewSa,
    OutboundBlock,
    SaChanges,
    SaExpireEvent,
    SaId,
    SetNumbers,
    SetPacketLimit,
)
from gossipsa.backends.kernel.sa_keys import KeyedSa, SaKey
from gossipsa.backends.memory.sad import InboundDrop, MemorySad, OpenedPacket
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ipsec.traffic_selector import Network

_NON_ESP_MARKER = bytes(4)
_DATAGRAM_BYTES_MAX = 0xFFFF
_KEEP_ALIVE_BYTES = 1
_AT_ONCE_MAX = 64
"""How many packets to process before yielding to other tasks: about 2 ms of work."""
_READ_AT_ONCE_MAX = 256
_PACKETS_MAX = 4_096
"""The length of the packet queue. When it is full, the oldest packets are dropped."""
_LISTED_AT_ONCE = 512
"""How many SAs to list before yielding to other tasks: about 2 ms of work."""
_BUFFER_BYTES = 16 << 20
"""Large enough to lose no packets while the daemon is busy, when a real kernel would keep forwarding."""
_SO_RCVBUFFORCE = 33
_PEERS_MAX = 16_384


class MemoryKernelSettings(msgspec.Struct, frozen=True, kw_only=True):
    """Settings of the in-memory kernel."""

    listen: Endpoint
    """Where clients send ESP and IKE. Port 0 selects a free port, which `MemoryKernel.local` reports."""
    replay_window_packets: int = 64
    """The size of each SA's replay window."""
    limit_events_max: int = 4096
    """How many packet limit events may be queued."""
    ike_messages_max: int = 1024
    """How many IKE messages may be queued."""


class MemoryKernelCounters(msgspec.Struct, kw_only=True):
    """Monotonic counters for metrics."""

    inbound_drops: dict[InboundDrop, int]
    """ESP packets dropped, by reason."""
    unanswered: int = 0
    """Payloads that were not echoed, because the SA was blocked, missing or out of sequence numbers."""
    send_errors: int = 0
    """Datagrams that the host refused to send."""
    dropped_events: int = 0
    """Packet limit events dropped because their queue was full."""
    dropped_ike_messages: int = 0
    """IKE messages dropped because their queue was full."""


class MemoryKernel:
    """Implements `gossipsa.backends.kernel.backend.Kernel`; get it from `open_memory_kernel`.

    Attributes:
        sad: the SAs, policies and routes. Tests use it to inject failures.
        local: the endpoint to which the socket is bound.
    """

    def __init__(self, settings: MemoryKernelSettings, *, udp: socket.socket) -> None:
        self.sad = MemorySad(random_bytes=os.urandom, window_packets=settings.replay_window_packets)
        self.counters = MemoryKernelCounters(inbound_drops=dict.fromkeys(InboundDrop, 0))
        self.local = Endpoint(settings.listen.address, udp.getsockname()[1])
        self._udp = udp
        self._floating: dict[IpAddress, socket.socket] = {}
        """The sockets of service addresses. Closed ones stay, so that sending from them fails."""
        self._send_added, self._added = trio.open_memory_channel[tuple[socket.socket, Endpoint]](math.inf)
        self._send_limit, self._limits = trio.open_memory_channel[SaExpireEvent](settings.limit_events_max)
        self._send_ike, self._ike_messages = trio.open_memory_channel[IkeDatagram](settings.ike_messages_max)

    async def sas(self) -> tuple[KernelSa, ...]:
        ids, found = self.sad.sa_ids(), list[KernelSa]()
        for start in range(0, len(ids), _LISTED_AT_ONCE):
            await trio.lowlevel.checkpoint()
            found += self.sad.sas_of(ids[start : start + _LISTED_AT_ONCE])
        return tuple(found)

    async def sa_changes(self, known: Mapping[SaId, KernelSa]) -> SaChanges:
        return SaChanges(await self.sas())

    async def sas_of(self, ids: Sequence[SaId]) -> tuple[KernelSa, ...]:
        await trio.lowlevel.checkpoint()
        return self.sad.sas_of(ids)

    async def set_numbers(self, changes: Sequence[SetNumbers]) -> tuple[Answer, ...]:
        return await self._done(self.sad.set_numbers(changes))

    async def set_packet_limits(self, changes: Sequence[SetPacketLimit]) -> tuple[Answer, ...]:
        return await self._done(self.sad.set_packet_limits(changes))

    async def add_sas(self, sas: Sequence[NewSa]) -> tuple[Answer, ...]:
        return await self._done(self.sad.add_sas(sas))

    async def replace_sas(self, sas: Sequence[KeyedSa]) -> tuple[Answer, ...]:
        return await self._done(self.sad.replace_sas(sas))

    async def withdraw_sas(self, keys: Sequence[SaKey]) -> tuple[KernelSa | Answer, ...]:
        await trio.lowlevel.checkpoint()
        return self.sad.withdraw_sas(keys)

    async def find_decoys(self, keys: Sequence[SaKey]) -> tuple[SaId, ...]:
        await trio.lowlevel.checkpoint()
        return self.sad.find_decoys(keys)

    async def delete_sas(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        return await self._done(self.sad.delete_sas(ids))

    async def expire_softly(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        """Always fail: no IKE daemon would rekey the SAs."""
        await trio.lowlevel.checkpoint()
        return (
            KernelError("cannot expire the SA: there is no IKE daemon to rekey it", errno=errno.EOPNOTSUPP),
        ) * len(ids)

    async def expire(self, ids: Sequence[SaId]) -> tuple[Answer, ...]:
        """Always fail, like `expire_softly`."""
        return await self.expire_softly(ids)

    async def block_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._done(self.sad.block_outbound(blocks))

    async def unblock_outbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._done(self.sad.unblock_outbound(blocks))

    async def block_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._done(self.sad.block_inbound(blocks))

    async def unblock_inbound(self, blocks: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._done(self.sad.unblock_inbound(blocks))

    async def blocked_traffic(self) -> BlockedTraffic:
        await trio.lowlevel.checkpoint()
        return self.sad.blocked_traffic()

    async def delete_unused_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._done(self.sad.delete_unused_policies(destinations))

    async def delete_outbound_policies(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._done(self.sad.delete_outbound_policies(destinations))

    async def check_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        """Accept every route: this kernel has no interfaces."""
        await trio.lowlevel.checkpoint()
        return (None,) * len(routes)

    async def add_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        return await self._done(self.sad.add_routes(routes))

    async def guard_networks(
        self, name: str, version: int, *, sources: Sequence[Network], destinations: Sequence[Network]
    ) -> None:
        """The in-memory kernel never sends unencrypted packets, so it needs no guards."""
        await trio.lowlevel.checkpoint()

    async def guard_departing(
        self, routes: Sequence[ClientRoute], *, lasting: bool = False
    ) -> tuple[Answer, ...]:
        return await self._done((None,) * len(routes))

    async def end_departures(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        return (None,) * len(destinations)

    async def delete_ike_routes(self, destinations: Sequence[OutboundBlock]) -> tuple[Answer, ...]:
        return await self._done((None,) * len(destinations))

    async def guard_departed(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        """Do nothing: this kernel never sends unencrypted packets."""
        await trio.lowlevel.checkpoint()
        return (None,) * len(routes)

    async def delete_routes(self, destinations: Sequence[Destination]) -> tuple[Answer, ...]:
        return await self._done(self.sad.delete_routes(destinations))

    async def routes(self) -> tuple[Destination, ...]:
        await trio.lowlevel.checkpoint()
        return self.sad.routes()

    async def route_generations(self) -> dict[Destination, int]:
        await trio.lowlevel.checkpoint()
        return self.sad.route_generations()

    def limit_events(self) -> trio.MemoryReceiveChannel[SaExpireEvent]:
        return self._limits

    async def send_ike(self, *, source: Endpoint, destination: Endpoint, data: bytes) -> None:
        """Send from the socket of a service address, or else from the main socket. Raises KernelError."""
        try:
            self._send(_NON_ESP_MARKER + data, source, destination)
        except OSError as error:
            raise KernelError(
                f"cannot send IKE from {source} to {destination}: {error.strerror}",
                errno=error.errno or errno.EIO,
            ) from error

    def ike_messages(self) -> trio.MemoryReceiveChannel[IkeDatagram]:
        return self._ike_messages

    def add_address(self, address: IpAddress) -> None:
        """Serve a service address, which must be local to the host. Raises KernelError.

        Linux delivers to the socket that was bound last. Among daemons on one host, binding therefore has the
        effect of a gratuitous ARP.
        """
        self.remove_address(address)
        local = Endpoint(address, self.local.port)
        self._floating[address] = udp = _bound_socket(local, is_shared=True)
        self._send_added.send_nowait((udp, local))

    def remove_address(self, address: IpAddress) -> None:
        """Stop serving a service address, if it is served."""
        if self.has_address(address):
            trio.lowlevel.notify_closing(self._floating[address])
            self._floating[address].close()

    def has_address(self, address: IpAddress) -> bool:
        """True if the service address is served."""
        return address in self._floating and self._floating[address].fileno() >= 0

    async def run(self) -> None:
        """Serve the sockets until cancelled."""
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._serve, self._udp, self.local)
                async for udp, local in self._added:
                    nursery.start_soon(self._serve, udp, local)
        finally:
            for address in self._floating:
                self.remove_address(address)

    async def _serve(self, udp: socket.socket, local: Endpoint) -> None:
        """Serve one socket until it is closed.

        IKE messages bypass the ESP queue, because a real kernel's ESP processing does not delay the daemon.
        """
        packets: deque[tuple[bytes, Endpoint]] = deque(maxlen=_PACKETS_MAX)
        while udp.fileno() >= 0:
            self._read_waiting(udp, local, packets)
            for _ in range(min(_AT_ONCE_MAX, len(packets))):
                self._echo(*packets.popleft(), local)
            self._pass_limit_events()
            if packets:
                await trio.lowlevel.checkpoint()
            else:
                with suppress(trio.ClosedResourceError):
                    await trio.lowlevel.wait_readable(udp)

    def _read_waiting(
        self, udp: socket.socket, local: Endpoint, packets: deque[tuple[bytes, Endpoint]]
    ) -> None:
        for _ in range(_READ_AT_ONCE_MAX):
            try:
                datagram, address = udp.recvfrom(_DATAGRAM_BYTES_MAX)
            except BlockingIOError:
                return
            except ConnectionError:
                continue  # An ICMP error for something sent earlier.
            source = _endpoint_of(address[0], address[1])
            if datagram.startswith(_NON_ESP_MARKER):
                self._take_ike(datagram[len(_NON_ESP_MARKER) :], source, local)
            elif len(datagram) > _KEEP_ALIVE_BYTES:
                packets.append((datagram, source))

    def _take_ike(self, data: bytes, source: Endpoint, local: Endpoint) -> None:
        try:
            self._send_ike.send_nowait(IkeDatagram(source, local, data))
        except trio.WouldBlock:
            self.counters.dropped_ike_messages += 1

    def _echo(self, packet: bytes, source: Endpoint, local: Endpoint) -> None:
        opened = self.sad.open_inbound(packet, destination=local.address, source=source)
        if not isinstance(opened, OpenedPacket):
            self.counters.inbound_drops[opened] += 1
            return
        reverse = self.sad.reverse_of(opened.id)
        answer = reverse and self.sad.seal_outbound(reverse, opened.payload, next_header=opened.next_header)
        if not answer:
            self.counters.unanswered += 1
            return
        try:
            self._send(answer.packet, local, answer.destination)
        except OSError:
            self.counters.send_errors += 1

    def _send(self, data: bytes, source: Endpoint, destination: Endpoint) -> None:
        self._floating.get(source.address, self._udp).sendto(data, _address_of(destination))

    async def _done(self, answers: tuple[Answer, ...]) -> tuple[Answer, ...]:
        self._pass_limit_events()
        await trio.lowlevel.checkpoint()
        return answers

    def _pass_limit_events(self) -> None:
        for event in self.sad.take_limit_events():
            try:
                self._send_limit.send_nowait(event)
            except trio.WouldBlock:
                self.counters.dropped_events += 1


@lru_cache(maxsize=_PEERS_MAX)
def _endpoint_of(host: str, port: int) -> Endpoint:
    return Endpoint(ip_address(host.partition("%")[0]), port)


@lru_cache(maxsize=_PEERS_MAX)
def _address_of(endpoint: Endpoint) -> tuple[str, int]:
    return str(endpoint.address), endpoint.port


@asynccontextmanager
async def open_memory_kernel(settings: MemoryKernelSettings) -> AsyncIterator[MemoryKernel]:
    """Bind the socket, and serve it while the block runs.

    Raises:
        KernelError: the address cannot be bound.
    """
    with _bound_socket(settings.listen) as udp:
        kernel = MemoryKernel(settings, udp=udp)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(kernel.run)
            yield kernel
            nursery.cancel_scope.cancel()


def _bound_socket(local: Endpoint, *, is_shared: bool = False) -> socket.socket:
    udp = socket.socket(
        AF_INET if local.address.version == 4 else AF_INET6, SOCK_DGRAM | socket.SOCK_NONBLOCK
    )
    try:
        _enlarge_buffer(udp)
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, is_shared)
        udp.bind(_address_of(local))
    except OSError as error:
        udp.close()
        raise KernelError(
            f"cannot listen on {local}: {error.strerror}", errno=error.errno or errno.EIO
        ) from error
    return udp


def _enlarge_buffer(udp: socket.socket) -> None:
    try:
        udp.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, _BUFFER_BYTES)
    except PermissionError:
        # Without privileges, the size is capped at net.core.rmem_max.
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
