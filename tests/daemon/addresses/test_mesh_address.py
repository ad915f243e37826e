"""The address by which others reach a gateway is followed while its daemon runs."""

import os
import subprocess
import sys
from ipaddress import ip_address

import pytest
import trio

from gossipsa.backends.kernel.host_addresses import HostAddress
from gossipsa.daemon.addresses.mesh_address import MeshAddress, successor

OLD, NEW, THIRD, V6 = map(ip_address, ("192.0.2.10", "192.0.2.77", "192.0.2.78", "2001:db8::10"))
_INSIDE = "GOSSIPSA_MESH_ADDRESS_TEST"


def on(interface, *addresses):
    return tuple(HostAddress(interface, address) for address in addresses)


@pytest.mark.parametrize(
    ("before", "now", "expected"),
    [
        (on(1, OLD, V6), on(1, NEW, V6), NEW),
        (on(1, OLD, THIRD), on(1, NEW, THIRD), NEW),
        (on(1, OLD), on(1, OLD, NEW), None),
        (on(1, OLD), on(1, NEW, THIRD), None),
        (on(1, OLD), on(2, NEW), None),
        (on(1, OLD), on(1, V6), None),
        (on(1, THIRD), on(1, NEW), None),
    ],
    ids=["changed", "beside another", "added", "unclear", "elsewhere", "other family", "behind a NAT"],
)
def test_successor(before, now, expected):
    assert successor(OLD, before, now) == expected


def run_ip(*words):
    subprocess.run(["ip", *words], check=True)


@pytest.mark.skipif(os.environ.get(_INSIDE) is None, reason="runs in the namespace of the test below")
def test_change_is_told_inside():
    run_ip("link", "set", "lo", "up")
    run_ip("address", "add", f"{OLD}/24", "dev", "lo")

    async def main():
        found, receive = trio.open_memory_channel(9)
        with trio.fail_after(20):
            async with trio.open_nursery() as nursery:
                await nursery.start(MeshAddress(OLD).follow, found.send)
                run_ip("address", "delete", f"{OLD}/24", "dev", "lo")
                run_ip("address", "add", f"{NEW}/24", "dev", "lo")
                assert await receive.receive() == NEW
                run_ip("address", "add", f"{OLD}/32", "dev", "lo")
                run_ip("address", "delete", f"{NEW}/24", "dev", "lo")
                assert await receive.receive() == OLD
                nursery.cancel_scope.cancel()

    trio.run(main)


@pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
def test_change_is_told():
    inside = ["unshare", "--net", sys.executable, "-m", "pytest", "-q", "-k", "inside", __file__]
    done = subprocess.run(
        inside, env={**os.environ, _INSIDE: "1"}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout
    assert "1 passed" in done.stdout
