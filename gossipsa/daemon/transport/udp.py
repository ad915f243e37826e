"""The mesh's UDP socket."""

import errno
import socket
from collections.abc import Callable
from functools import lru_cache
from ipaddress import IPv6Address, ip_address

import trio

from gossipsa.core.model.inputs import DatagramReceived, Input
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.daemon.transport.unread_datagrams import UnreadDatagrams
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import Endpoint
from gossipsa.wire.sessions import DATAGRAM_BYTES_MAX

_BUFFER_BYTES = 4 << 20
_BATCH_MAX = 64
_ENDPOINTS_MAX = 4_096
"""The size of the address conversion caches. Conversion would be a large part of a datagram's cost."""

_SOCKET_UNUSABLE = frozenset({errno.EBADF, errno.ENOTSOCK})
"""Every other error loses one datagram. Other gateways choose the destinations, and the route to one can fail
with any errno: WireGuard, for example, returns ENOKEY."""


@lru_cache(maxsize=_ENDPOINTS_MAX)
def socket_address(endpoint: Endpoint, family: socket.AddressFamily) -> tuple[str, int]:
    """Convert an endpoint to a socket address. On a dual-stack socket, IPv4 addresses are mapped."""
    host = str(endpoint.address)
    if family == socket.AF_INET6 and endpoint.address.version == 4:
        host = f"::ffff:{host}"
    return host, endpoint.port


@lru_cache(maxsize=_ENDPOINTS_MAX)
def endpoint_of(address: tuple[str, int] | tuple[str, int, int, int]) -> Endpoint:
    """Convert a socket address to an endpoint, without the scope ID and the IPv4 mapping."""
    found = ip_address(address[0].partition("%")[0])
    if isinstance(found, IPv6Address) and found.ipv4_mapped is not None:
        found = found.ipv4_mapped
    return Endpoint(found, address[1])


def family_of(endpoint: Endpoint) -> socket.AddressFamily:
    """Address family of a socket that is bound to this endpoint."""
    return socket.AF_INET6 if endpoint.address.version == 6 else socket.AF_INET


def open_udp(listen: Endpoint) -> socket.socket:
    """Opens and binds the mesh's UDP socket.

    Raises:
        ConfigurationError: the address cannot be bound.
    """
    family = family_of(listen)
    udp = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    try:
        if family == socket.AF_INET6:
            udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _BUFFER_BYTES)
        udp.bind(socket_address(listen, family))
    except OSError as error:
        udp.close()
        raise ConfigurationError(f"gateway.listen: cannot bind {listen} (UDP): {error.strerror}") from None
    return udp


class MeshSocket:
    """Sends and receives the mesh's encrypted datagrams.

    Args:
        udp: a bound, non-blocking socket, which the caller closes.
        unread: the queue for received datagrams.
    """

    def __init__(self, udp: socket.socket, *, unread: UnreadDatagrams | None = None, counts: Counts) -> None:
        self._udp = udp
        self._unread = UnreadDatagrams(counts=counts) if unread is None else unread
        self._counts = counts

    def send(self, destination: Endpoint, data: bytes) -> None:
        """Send a datagram, or drop it and report why. Never blocks."""
        try:
            self._udp.sendto(data, socket_address(destination, self._udp.family))
        except OSError as error:
            if error.errno in _SOCKET_UNUSABLE:
                raise
            self._counts.unsent(Count.DATAGRAMS_UNSENT, destination, error)
        else:
            self._counts.add(Count.DATAGRAMS_SENT)

    async def receive(self, wake: Callable[[], None] | trio.MemorySendChannel[Input]) -> None:
        """Receive datagrams into the queue until cancelled.

        Args:
            wake: called after each batch. If it is a channel, the batch is sent to it instead.
        """
        while True:
            await trio.lowlevel.wait_readable(self._udp)
            self.poll()
            if callable(wake):
                wake()
            else:
                while datagram := self._unread.take():
                    await wake.send(datagram)

    def poll(self) -> None:
        """Move a batch of waiting datagrams to the queue. Never blocks."""
        for _ in range(_BATCH_MAX):
            try:
                data, address = self._udp.recvfrom(DATAGRAM_BYTES_MAX + 1)
            except BlockingIOError:
                break
            except OSError as error:
                # An ICMP error about something sent earlier.
                if error.errno in _SOCKET_UNUSABLE:
                    raise
                continue
            if len(data) > DATAGRAM_BYTES_MAX:
                self._counts.add(Count.DATAGRAMS_OVERSIZED)
                continue
            self._unread.put(DatagramReceived(source=endpoint_of(address), data=data))
            self._counts.add(Count.DATAGRAMS_RECEIVED)
