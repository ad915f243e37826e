"""The gate delays only handshakes, and no fault keeps it closed for long."""

import os
import re
import shutil
import socket
import struct
import subprocess
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from gossipsa.backends.strongswan.settings import POOL_FALLBACK_S
from gossipsa.daemon.features.leases import gate as module
from gossipsa.daemon.features.leases.gate import FILE_NAME, Gate
from gossipsa.ikev2.liveness import KEY_EXCHANGE_BYTES, encode_liveness_probe
from tests.backends.strongswan.real_charon import network_namespace

PROBE = encode_liveness_probe(
    spi_i=b"i" * 8, key_exchange=bytes(KEY_EXCHANGE_BYTES), nonce=bytes(32), is_for_gateway=True
)


def message(exchange, flags=0x08):
    return struct.pack("!16x4B100x", 46, 0x20, exchange, flags)


def test_rules_accept_a_liveness_probe_before_they_drop_anything():
    """Unlike the test on the kernel, this needs no root."""
    for port, headers in ((500, 8), (4500, 12)):
        first = next(each for each in module._rules(500, 4500).splitlines() if f"dport {port} " in each)
        bits, value, verdict = re.search(r"@th,(\d+),64 0x(\w+) (\w+)$", first).groups()
        assert (PROBE[int(bits) // 8 - headers :][:8].hex(), verdict) == (value, "accept")


@pytest.fixture
def link():
    """Puts this thread into a network namespace of its own. Returns a function that tries a datagram."""
    if os.geteuid() or not shutil.which("nft"):
        pytest.skip("needs root and nftables")

    def arrives(port, data, *, is_local=False):
        with socket.socket(type=socket.SOCK_DGRAM) as server, socket.socket(type=socket.SOCK_DGRAM) as sender:
            server.bind(("0.0.0.0", port))
            server.settimeout(0.02)
            sender.sendto(data, ("127.0.0.1" if is_local else "198.18.0.2", port))
            with suppress(TimeoutError):
                return server.recv(1_000) == data
            return False

    # A datagram to 198.18.0.2 leaves by one end of a veth pair, and is delivered when it enters the other.
    setup = """
        link add out type veth peer name in address 02:00:00:00:00:02
        link set out up
        link set in up
        address add 198.18.0.1/24 dev out
        address add 198.18.1.1/32 dev in
        neighbour add 198.18.0.2 lladdr 02:00:00:00:00:02 dev out
        rule add iif in table 7
        route add local 198.18.0.2 dev in table 7
    """
    with network_namespace():
        subprocess.run(["ip", "-batch", "-"], input=setup, text=True, check=True)
        for setting, value in (("in/accept_local", "1"), ("in/rp_filter", "2")):
            Path("/proc/sys/net/ipv4/conf", setting).write_text(value)
        assert any(arrives(9, b"the link is up") for _ in range(250))
        yield arrives


def test_kernel_drops_only_the_handshakes_of_other_hosts(link):
    def nft(*arguments, text=None):
        return subprocess.check_output(["nft", *arguments], input=text, text=True)

    nft("-f", "-", text=module._rules(500, 4500))
    assert f"timeout {POOL_FALLBACK_S}s" in nft("list", "ruleset")
    for port, marker in ((500, b""), (4500, bytes(4))):
        assert [each for each in (5, 6, 34, 35, 36, 37) if not link(port, marker + message(each))] == [
            6,
            34,
            35,
        ]
        assert link(port, marker + message(34, flags=0x20))
        assert link(port, marker + PROBE)
        assert link(port, marker + message(34), is_local=True)
    assert link(4500, b"ESP!" + message(34))
    nft("flush", "set", "inet", "gossipsa_leases", "closed")
    assert link(500, message(34))
    for _ in range(2):
        nft("-f", "-", text=module._REMOVAL)
    assert not nft("list", "ruleset")


@pytest.mark.parametrize(("ports", "loads"), [([53], 2), ([53, 4500], 1), ([], 1)])
async def test_time_is_extended_only_if_no_charon_listens(new, monkeypatch, ports, loads, autojump_clock):
    monkeypatch.setattr(module, "udp_listeners", lambda: [SimpleNamespace(port=each) for each in ports])
    for _ in range(2):
        await new.host.gate.close_for_next_start()
    assert (new.is_closed, len(new.rules)) == (True, loads)
    await module.remove_gate()
    assert not new.is_closed


async def test_rules_are_stored_for_charons_next_start_while_it_has_pools(tmp_path):
    gate, file = Gate(tmp_path, port=500, nat_port=4500), tmp_path / FILE_NAME
    for gate.is_needed in (False, True, False, True):
        await gate.store()
        assert file.exists() == gate.is_needed
    for _ in range(2):
        await Gate(tmp_path, port=500, nat_port=4501).store()
        assert file.read_text() == module._rules(500, 4501)


@pytest.mark.parametrize(("program", "problem"), [(None, "nft is not installed"), ("false", "nft: ")])
async def test_problem_stands_until_the_gate_has_closed(tmp_path, monkeypatch, program, problem):
    gate = Gate(tmp_path, port=500, nat_port=4500)
    for nft, is_closed, expected in (
        (program, False, problem),
        ("true", True, ""),
        ("true", False, ""),
        (program, True, problem),
        ("true", False, problem),
    ):
        monkeypatch.setattr(shutil, "which", lambda *_, nft=nft, **__: nft)
        await gate.set(is_closed=is_closed)
        assert gate.problem == expected
