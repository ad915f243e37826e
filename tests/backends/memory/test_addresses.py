"""Service addresses of the in-memory kernel."""

import socket
from ipaddress import ip_address

import pytest
import trio

from gossipsa.backends.addresses.settings import AddressBackendSettings
from gossipsa.backends.memory.addresses import MemoryBackend
from gossipsa.backends.memory.kernel import MemoryKernelSettings, open_memory_kernel
from gossipsa.errors import GossipsaError, KernelError
from gossipsa.identifiers import Endpoint, Epoch

ADDRESS, EPOCH = ip_address("127.0.9.100"), Epoch(1, bytes(16))


def kernel(host, port=0):
    return open_memory_kernel(MemoryKernelSettings(listen=Endpoint(ip_address(f"127.0.9.{host}"), port)))


async def test_traffic_goes_to_the_gateway_that_took_the_address_last():
    async with kernel(1) as first, kernel(2, first.local.port) as second:
        service = Endpoint(ADDRESS, first.local.port)
        with socket.socket(type=socket.SOCK_DGRAM) as client, trio.fail_after(30):
            for holder in (first, second, first):
                backend = MemoryBackend(holder, AddressBackendSettings())
                await backend.take(ADDRESS, EPOCH)
                client.sendto(bytes(8), (str(ADDRESS), service.port))
                assert (await holder.ike_messages().receive()).destination == service
        assert len(await backend.there([ADDRESS])) == 1
        await backend.leave(ADDRESS)
        assert await backend.there([ADDRESS]) == ()
        with pytest.raises(KernelError, match="cannot send IKE"):
            await first.send_ike(source=service, destination=second.local, data=b"")


async def test_address_is_not_taken_if_its_command_fails():
    async with kernel(1) as only:
        with pytest.raises(GossipsaError, match="exit status 1"):
            await MemoryBackend(only, AddressBackendSettings(by="command", command=("false",))).take(
                ADDRESS, EPOCH
            )
        assert not only.has_address(ADDRESS)
