"""An address that is added or goes is noticed, in a network namespace of the test's own."""

import os
import subprocess
import sys
from ipaddress import ip_address

import pytest
import trio

from gossipsa.daemon.addresses.own_addresses import OwnAddresses

MESH, V6, OTHER_V6 = map(ip_address, ("192.0.2.10", "2001:db8::10", "2001:db8:1::10"))
_INSIDE = "GOSSIPSA_ADDRESS_TEST"


def run_ip(*words):
    subprocess.run(["ip", *words], check=True)


@pytest.mark.skipif(os.environ.get(_INSIDE) is None, reason="runs in the namespace of the test below")
def test_changes_are_told_inside():
    run_ip("link", "set", "lo", "up")
    run_ip("address", "add", f"{MESH}/24", "dev", "lo")
    named = []

    async def main():
        found, receive = trio.open_memory_channel(9)
        addresses = OwnAddresses(MESH, first=(MESH,), named=lambda: named)
        with trio.fail_after(20):
            async with trio.open_nursery() as nursery:
                await nursery.start(addresses.follow, found.send)
                run_ip("address", "add", f"{V6}/64", "dev", "lo", "nodad")
                assert await receive.receive() == (MESH, V6)
                run_ip("address", "add", f"{OTHER_V6}/64", "dev", "lo", "nodad")
                assert await receive.receive() == (MESH,), "which of them is not clear"
                named.append(OTHER_V6)
                addresses.look_again()
                assert await receive.receive() == (MESH, OTHER_V6)
                nursery.cancel_scope.cancel()

    trio.run(main)


@pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
def test_changes_are_told():
    inside = ["unshare", "--net", sys.executable, "-m", "pytest", "-q", "-k", "inside", __file__]
    done = subprocess.run(
        inside, env={**os.environ, _INSIDE: "1"}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout
    assert "1 passed" in done.stdout
