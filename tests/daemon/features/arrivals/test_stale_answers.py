"""The filter of farp's answers on this machine's kernel. tests/system/test_arrivals.py adds charon."""

import os
import shutil
import socket
import subprocess
import sys
from contextlib import asynccontextmanager
from ipaddress import ip_address, ip_network

import pytest
import trio

from gossipsa.backends.strongswan.vici.sa_listing import AddressRange
from gossipsa.daemon.features.arrivals.neighbour_socket import NeighbourSocket
from gossipsa.daemon.features.arrivals.stale_answers import StaleAnswers
from tests.backends.kernel.test_ike_filter import nft, run_in_namespace

CLIENT, OTHER, OF_SITE = (ip_address(f"192.0.2.{host}") for host in (10, 11, 70))
ARP, EVERYONE = 0x806, b"\xff" * 6
LAN = """link add lan type veth peer name neighbour
link set lan up
link set neighbour up
addr add 192.0.2.1/24 dev lan
"""


class Gateway:
    def __init__(self):
        self.served, self.unrecorded = set(), []

    async def remote_ranges(self):
        return [AddressRange(first=each, last=each) for each in self.unrecorded]

    @asynccontextmanager
    async def running(self):
        stale = StaleAnswers(self, fail=pytest.fail)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stale.run, self.served.__contains__)
            yield stale
            nursery.cancel_scope.cancel()


def arp(operation, sender, target):
    hardware = bytes.fromhex("020000000001")
    return bytes.fromhex(f"000108000604000{operation}") + hardware + sender.packed + EVERYONE + target.packed


def farp_can_answer(address):
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as farp:
        try:
            return bool(farp.sendto(arp(2, address, OTHER), ("lan", ARP, 0, 0, EVERYONE)))
        except OSError:
            return False


async def until_filtered(*addresses):
    with trio.fail_after(10):
        while any(farp_can_answer(each) == (each in addresses) for each in (CLIENT, OTHER, OF_SITE)):  # noqa: ASYNC110
            await trio.sleep(0.05)


async def address_is_filtered_while_its_client_is_away(gateway):
    async with gateway.running() as stale:
        stale.left(map(ip_network, (CLIENT, "192.0.2.64/28", "10.0.0.0/8", "fd00::1")))
        await until_filtered(CLIENT, OF_SITE)
    assert farp_can_answer(CLIENT)
    nft("-f", "-", text="flush ruleset\n" + nft("list", "ruleset"))
    async with gateway.running() as stale:
        await until_filtered(CLIENT, OF_SITE)
        gateway.served.add(CLIENT)
        stale.arrived(map(ip_network, (CLIENT, "fd00::1")))
        await until_filtered(OF_SITE)
        stale.forget()
        with trio.fail_after(10):
            while nft("list", "ruleset"):  # noqa: ASYNC110
                await trio.sleep(0.05)


async def other_users_of_the_address_are_not_filtered(gateway):
    async with gateway.running() as stale:
        stale.left([ip_network(CLIENT)])
        await until_filtered(CLIENT)
        own = NeighbourSocket(4)
        await trio.run_process(["ip", "address", "add", str(CLIENT), "dev", "lan"])
        with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as neighbour:
            neighbour.bind(("neighbour", ARP))
            neighbour.settimeout(5)
            neighbour.sendto(arp(1, OTHER, CLIENT), ("neighbour", ARP, 0, 0, EVERYONE))
            own.answer(await own.receive())
            for _ in ("the kernel", "gossipsa"):
                assert neighbour.recv(100)[14:18] == CLIENT.packed
        gateway.unrecorded.append(CLIENT)
        stale.asked_for(CLIENT)
        await until_filtered()
        gateway.unrecorded.clear()
        await until_filtered(CLIENT)


@pytest.mark.skipif(os.geteuid() != 0 or shutil.which("nft") is None, reason="needs root and nftables")
@pytest.mark.parametrize(
    "check", [address_is_filtered_while_its_client_is_away, other_users_of_the_address_are_not_filtered]
)
def test_filter(check):
    run_in_namespace(check)


if __name__ == "__main__":
    subprocess.run(["ip", "-batch", "-"], input=LAN, text=True, check=True)
    trio.run(globals()[sys.argv[1]], Gateway())
