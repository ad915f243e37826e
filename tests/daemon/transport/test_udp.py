import socket
from ipaddress import IPv4Address, IPv6Address

import pytest
import trio

from gossipsa.core.model.inputs import DatagramReceived
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.daemon.transport.udp import MeshSocket, endpoint_of, family_of, open_udp, socket_address
from gossipsa.daemon.transport.unread_datagrams import UnreadDatagrams
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import Endpoint
from gossipsa.wire.sessions import DATAGRAM_BYTES_MAX
from tests.daemon.loopback import HERE, udp_socket, unused_endpoint


class Reader:
    """A mesh socket, and what it received."""

    def __init__(self, udp: socket.socket) -> None:
        self.counts = Counts()
        self._unread = UnreadDatagrams(counts=self.counts)
        self.mesh = MeshSocket(udp, unread=self._unread, counts=self.counts)
        self._arrived = trio.Event()

    async def run(self) -> None:
        await self.mesh.receive(self._wake)

    async def next(self) -> DatagramReceived | None:
        await self._arrived.wait()
        return self._unread.take()

    def _wake(self) -> None:
        if self._unread:
            self._arrived.set()


def _send(udp: socket.socket, destination: Endpoint, data: bytes) -> None:
    Reader(udp).mesh.send(destination, data)


async def test_datagram_arrives_with_its_source(nursery: trio.Nursery) -> None:
    (one, one_endpoint), (two, two_endpoint) = udp_socket(), udp_socket()
    with one, two:
        reader = Reader(two)
        nursery.start_soon(reader.run)
        _send(one, two_endpoint, b"sealed")
        assert await reader.next() == DatagramReceived(source=one_endpoint, data=b"sealed")
        nursery.cancel_scope.cancel()


async def test_oversized_datagram_is_counted_and_dropped(nursery: trio.Nursery) -> None:
    (one, _), (two, two_endpoint) = udp_socket(), udp_socket()
    with one, two:
        reader = Reader(two)
        nursery.start_soon(reader.run)
        _send(one, two_endpoint, bytes(DATAGRAM_BYTES_MAX + 1))
        _send(one, two_endpoint, bytes(DATAGRAM_BYTES_MAX))
        received = await reader.next()
        nursery.cancel_scope.cancel()

    assert received is not None
    assert len(received.data) == DATAGRAM_BYTES_MAX
    assert reader.counts[Count.DATAGRAMS_OVERSIZED] == 1
    assert reader.counts[Count.DATAGRAMS_RECEIVED] == 1


async def test_nobody_listening_and_nowhere_to_go_stop_nothing(nursery: trio.Nursery) -> None:
    (one, one_endpoint), (two, _) = udp_socket(), udp_socket()
    with one, two:
        reader = Reader(one)
        nursery.start_soon(reader.run)
        reader.mesh.send(unused_endpoint(), b"to a closed port")
        reader.mesh.send(Endpoint(IPv6Address("::1"), 9), b"to another family")
        reader.mesh.send(Endpoint(IPv4Address("255.255.255.255"), 9), b"to everybody, without the right to")
        reader.mesh.send(Endpoint(HERE, 9), bytes(70_000))
        _send(two, one_endpoint, b"still here")
        received = await reader.next()
        nursery.cancel_scope.cancel()

    assert received is not None
    assert received.data == b"still here"
    assert reader.counts[Count.DATAGRAMS_UNSENT] == 3


def test_address_that_is_taken_is_a_configuration_error() -> None:
    bound, endpoint = udp_socket()
    with bound, pytest.raises(ConfigurationError, match=str(endpoint)):
        open_udp(endpoint)


@pytest.mark.parametrize("address", [IPv4Address("192.0.2.7"), IPv6Address("2001:db8::7")])
def test_dual_stack_socket_reaches_both_families(address: IPv4Address | IPv6Address) -> None:
    endpoint = Endpoint(address, 7946)
    mapped = socket_address(endpoint, family_of(Endpoint(IPv6Address("::"), 0)))
    assert endpoint_of(mapped) == endpoint
    assert ":" in mapped[0]
