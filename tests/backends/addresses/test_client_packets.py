"""Whatever a client sends to a service address is heard while it is waited for: in a namespace of its own."""

import errno
import os
import socket
import struct
import subprocess
import sys
from ipaddress import ip_address

import pytest
import trio
import trio.testing

from gossipsa.backends.addresses import client_packets
from gossipsa.backends.addresses.client_packets import ClientPackets
from gossipsa.core.model.effects import ListenForClients
from gossipsa.core.model.inputs import ClientHeard
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint

SERVICE, SERVICE_6 = ip_address("127.0.0.1"), ip_address("::1")
CLIENT, STRANGER = ip_address("127.0.0.2"), ip_address("127.0.0.3")
_INSIDE = "GOSSIPSA_CLIENT_PACKETS_TEST"
inside = pytest.mark.skipif(os.environ.get(_INSIDE) is None, reason="runs in the namespace of the test below")
ROAMED = 0xC000_0001
KEEPALIVE = b"\xff"


def send_udp(source, data, *, port=4500):
    family = socket.AF_INET if source.version == 4 else socket.AF_INET6
    with socket.socket(family, socket.SOCK_DGRAM) as client:
        client.bind((str(source), 20_000))
        client.sendto(data, (str(SERVICE if source.version == 4 else SERVICE_6), port))


def esp(spi):
    return struct.pack("!II", spi, 1) + bytes(32)


def send_esp(source, spi=0x1234):
    family = socket.AF_INET if source.version == 4 else socket.AF_INET6
    with socket.socket(family, socket.SOCK_RAW, socket.IPPROTO_ESP) as client:
        client.bind((str(source), 0))
        client.sendto(esp(spi), (str(SERVICE if source.version == 4 else SERVICE_6), 0))


@pytest.fixture
def loopback():
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


@inside
async def test_inside_packets_of_awaited_clients_are_heard(loopback):
    told, heard = trio.open_memory_channel(100)
    packets = ClientPackets(told.send)

    async def heard_again(send, *expected, spi=0):
        """Sends until it is heard, and nothing else is."""
        with trio.fail_after(10):
            while True:
                send()
                with trio.move_on_after(0.1):
                    seen = {await heard.receive() for _ in expected}
                    assert seen == {
                        ClientHeard(source=one, destination=other, spi=spi) for one, other in expected
                    }
                    return

    async with trio.open_nursery() as nursery:
        nursery.start_soon(packets.run)
        packets.listen(ListenForClients(address=SERVICE, sources=(CLIENT,)))
        packets.listen(ListenForClients(address=SERVICE_6, sources=(SERVICE_6,)))
        way = Endpoint(CLIENT, 20_000), Endpoint(SERVICE, 4500)

        def send_both():
            send_udp(STRANGER, KEEPALIVE)
            send_udp(CLIENT, KEEPALIVE)

        await heard_again(send_both, way)
        await heard_again(
            lambda: send_udp(SERVICE_6, KEEPALIVE), (Endpoint(SERVICE_6, 20_000), Endpoint(SERVICE_6, 4500))
        )
        ways = [(Endpoint(CLIENT, port), Endpoint(SERVICE, port)) for port in (500, 4500)]
        await heard_again(lambda: send_esp(CLIENT), *ways, spi=0x1234)
        # A single keepalive is heard although the awaited clients change before it is read.
        send_udp(CLIENT, KEEPALIVE)
        packets.listen(ListenForClients(address=SERVICE, sources=(CLIENT, CLIENT + 100)))
        await heard_again(lambda: None, way)
        # A client that has roamed is recognised by its SPI.
        for source, service in ((STRANGER, SERVICE), (SERVICE_6, SERVICE_6)):
            packets.listen(ListenForClients(address=service, sources=(service + 1,), spis=(ROAMED,)))
            await trio.testing.wait_all_tasks_blocked()
            await heard_again(
                lambda at=source: send_udp(at, esp(ROAMED)),
                (Endpoint(source, 20_000), Endpoint(service, 4500)),
                spi=ROAMED,
            )
            ways = [(Endpoint(source, port), Endpoint(service, port)) for port in (500, 4500)]
            await heard_again(lambda at=source: [send_esp(at), send_esp(at, ROAMED)], *ways, spi=ROAMED)
        await heard_again(send_both, way)
        packets.listen(ListenForClients(address=SERVICE, sources=()))
        packets.listen(ListenForClients(address=SERVICE_6, sources=()))
        await trio.testing.wait_all_tasks_blocked()
        send_both()
        with trio.move_on_after(0.2) as nothing:
            await heard.receive()
        assert nothing.cancelled_caught
        nursery.cancel_scope.cancel()


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_packets_of_awaited_clients_are_heard():
    command = ["unshare", "--net", sys.executable, "-m", "pytest", "-q", "-k", "inside", "-n", "0", __file__]
    environment = {**os.environ, _INSIDE: "1"}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "1 passed" in done.stdout


async def test_clients_that_cannot_be_heard_cost_no_address(monkeypatch, caplog, nursery, autojump_clock):
    def refuse(*_):
        raise KernelError("not allowed", errno=errno.EPERM)

    monkeypatch.setattr(client_packets, "open_raw_socket", refuse)
    told = []

    async def tell(event):
        told.append(event)

    packets = ClientPackets(tell)
    nursery.start_soon(packets.run)
    for _ in range(2):
        packets.listen(ListenForClients(address=SERVICE, sources=(CLIENT,)))
        await trio.testing.wait_all_tasks_blocked()

    assert told == []
    assert caplog.text.count("not allowed") == 1
