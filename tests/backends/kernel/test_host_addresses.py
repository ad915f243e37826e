"""The IKE daemon's address of the other family: found where there is no doubt, and only there."""

import errno
import json
import subprocess
import time
from ipaddress import ip_address

import pytest
import trio

from gossipsa.backends.kernel import host_addresses
from gossipsa.backends.kernel.host_addresses import (
    HostAddress,
    ask_host_addresses,
    read_host_addresses,
    serving_addresses,
)
from gossipsa.errors import KernelError

MESH, OTHER, V6, MORE_V6, LOCAL_V6 = map(
    ip_address, ("192.0.2.10", "198.51.100.1", "2001:db8::10", "2001:db8:1::10", "fd00::10")
)


@pytest.mark.parametrize(
    ("host", "found"),
    [
        ([(1, MESH), (1, V6)], (MESH, V6)),
        ([(1, MESH), (1, OTHER), (1, V6)], (MESH, V6)),
        ([(1, MESH), (1, V6), (1, LOCAL_V6)], (MESH, V6)),
        ([(1, MESH), (1, LOCAL_V6)], (MESH, LOCAL_V6)),
        ([(1, MESH), (1, V6), (1, MORE_V6)], (MESH,)),
        ([(1, MESH), (2, V6)], (MESH,)),
        ([(1, OTHER), (1, V6)], (MESH,)),
        ([], (MESH,)),
    ],
    ids=["one", "more of ours", "site's own", "only site's own", "two", "other link", "behind a NAT", "none"],
)
def test_the_other_family_is_found_beside_the_known_address(host, found):
    assert serving_addresses(MESH, [HostAddress(*each) for each in host]) == found


def test_what_the_ike_daemon_is_configured_for_decides():
    host = [HostAddress(1, MESH), HostAddress(1, V6), HostAddress(2, MORE_V6)]
    assert serving_addresses(MESH, host, named=[MESH, MORE_V6]) == (MESH, MORE_V6)
    assert serving_addresses(MESH, host, named=[V6, MORE_V6]) == (MESH,)
    elsewhere = ip_address("2001:db8:2::1")
    assert serving_addresses(MESH, host, named=[elsewhere]) == (MESH, V6), "it is no address of this host"


def test_ipv4_is_found_beside_ipv6():
    assert serving_addresses(V6, [HostAddress(1, V6), HostAddress(1, MESH)]) == (V6, MESH)


def test_addresses_are_those_that_iproute_shows():
    """Of this host, whatever it has."""
    shown = subprocess.run(["ip", "-json", "address"], check=True, capture_output=True, text=True).stdout
    expected = {
        (link["ifindex"], ip_address(entry["local"]))
        for link in json.loads(shown)
        for entry in link["addr_info"]
        if entry["scope"] == "global"
        and not any(
            entry.get(flag) for flag in ("secondary", "temporary", "deprecated", "tentative", "dadfailed")
        )
    }
    assert set(read_host_addresses()) == expected


async def test_nobody_else_waits_for_a_late_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    """So it is while interfaces are made or deleted."""
    found, late_s = (HostAddress(1, MESH),), 0.5
    answers = iter([KernelError("addresses of the host: timed out", errno=errno.ETIMEDOUT), found])

    def read(*, every: bool) -> tuple[HostAddress, ...]:
        time.sleep(late_s)
        answer = next(answers)
        if isinstance(answer, KernelError):
            raise answer
        return answer

    monkeypatch.setattr(host_addresses, "read_host_addresses", read)
    monkeypatch.setattr(host_addresses, "_RETRY_S", 0.0)
    turns = 0

    async def take_turns() -> None:
        nonlocal turns
        while True:
            await trio.sleep(late_s / 10)
            turns += 1

    async with trio.open_nursery() as nursery:
        nursery.start_soon(take_turns)
        assert await ask_host_addresses() == found
        nursery.cancel_scope.cancel()
    assert turns > 5
