"""The sampler's socket filters, on a real kernel."""

import os
import socket
from contextlib import closing
from ipaddress import ip_address

import pytest
import trio

from gossipsa.backends.kernel.xfrm.upkeep import esp_samples
from tests.backends.strongswan.real_charon import network_namespace

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="raw sockets need root"),
    pytest.mark.parametrize("address", ["127.0.0.1", "::1"]),
]


@pytest.fixture
def sampler():
    with network_namespace(), closing(esp_samples.EspSampler(4500)) as found:
        yield found


def sampled(sampler, address, spis, *, port=4500):
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) as sender:
        for spi in spis:
            sender.sendto(spi.to_bytes(4) + bytes(40), (address, port))
    return {(each.spi, each.is_from_link) for each in sampler.read()}


def test_only_spis_that_do_not_work_are_sampled_however_many_work(sampler, address):
    working, seen = set(range(1000, 6000, 2)), set()
    for _ in range(3):
        trio.run(sampler.aim, working, [])
        seen |= sampled(sampler, address, (0, 999, 1000, 3000, 3001, 5998, 2**32 - 1))
    assert seen == {(999, False), (3001, False), (2**32 - 1, False)}


def test_a_stalled_address_is_sampled_before_the_firewall(sampler, address):
    trio.run(sampler.aim, {7}, [ip_address(address)])
    assert not sampled(sampler, address, [7], port=53)
    assert sampled(sampler, address, [7]) == {(7, True)}
    trio.run(sampler.aim, {7}, [ip_address(address) + 1])
    assert not sampled(sampler, address, [7])
