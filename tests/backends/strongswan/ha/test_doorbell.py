"""Frequent reports of liveness checks wait in the HA socket, and other messages do not."""

import os
import socket
from ipaddress import ip_address

import pytest
import trio

from gossipsa.backends.strongswan.ha.ha_attributes import MessageType
from gossipsa.backends.strongswan.ha.ha_socket import HaSocket
from gossipsa.identifiers import Endpoint

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs CAP_NET_RAW")
CHECK, KEY = (bytes([3, each, 1, 2]) for each in (MessageType.IKE_MID_RESPONDER, MessageType.CHILD_ADD))


@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
@pytest.mark.parametrize(("gap_s", "is_gathered"), [(0.01, True), (0.07, False)])
async def test_a_key_is_read_at_once_and_in_order(nursery, autojump_clock, host, gap_s, is_gathered):
    address, sent, readings = ip_address(host), [], []
    with socket.socket(
        socket.AF_INET if address.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM
    ) as charon:
        charon.bind((host, 0))
        remote = Endpoint(address, charon.getsockname()[1])
        ours = HaSocket.open(local=Endpoint(address, 0), remote=remote, receive_buffer_bytes=1 << 20)
        charon.connect(ours._socket.getsockname())

        async def follow():
            while True:
                await ours.wait_readable()
                readings.append([(each, trio.current_time()) for each in ours.receive_batch()])

        nursery.start_soon(follow)
        for number in range(300):
            sent.append((KEY if number % 47 == 46 else CHECK, trio.current_time()))
            charon.send(sent[-1][0])
            await trio.sleep(gap_s)
        await trio.sleep(1)
        nursery.cancel_scope.cancel()
        ours.close()
    read = [each for some in readings for each in some]
    assert [data for data, _ in read] == [data for data, _ in sent]
    for (data, sent_s), (_, read_s) in zip(sent, read, strict=True):
        assert read_s - sent_s <= (0.1001 if data == CHECK and is_gathered else 0)
    assert len(readings) < 75 if is_gathered else len(readings) == 300
