"""The filter of new logins on this machine's kernel, in a network namespace of its own."""

import socket
import struct
from ipaddress import ip_address

import pytest
import trio

from gossipsa.backends.netlink.nftables import Connection
from gossipsa.backends.strongswan.importing import login_filter
from gossipsa.backends.strongswan.importing.login_filter import LoginFilter
from gossipsa.backends.strongswan.segments import segment_of
from gossipsa.errors import KernelError
from gossipsa.ikev2.liveness import encode_liveness_probe
from tests.backends.strongswan.real_charon import needs_charon
from tests.backends.strongswan.test_real_charon import namespace

__all__ = ["namespace"]
pytestmark = needs_charon

SOURCES = ["::1", *(f"127.{number}.{3 * number}.7" for number in range(60))]


@pytest.fixture
def table(namespace):
    table = LoginFilter()
    yield table
    table.close()


def message(*, responder=bytes(8), version=0x20, exchange=34, flags=0x08):
    return struct.pack("!8s8s4B8x", b"i" * 8, responder, 33, version, exchange, flags)


def passes(data, source="127.0.0.9", port=500):
    family, gateway = (socket.AF_INET6, "::1") if ":" in source else (socket.AF_INET, "127.0.0.1")
    with socket.socket(family, socket.SOCK_DGRAM) as ours, socket.socket(family, socket.SOCK_DGRAM) as theirs:
        ours.bind((gateway, port))
        theirs.bind((source, 0))
        for each in (data if port == 500 else bytes(4) + data, b"end"):
            theirs.sendto(each, (gateway, port))
        return ours.recv(1000) != b"end"


@pytest.mark.parametrize("count", [1, 5, 16])
async def test_filter_has_charons_segments(table, count):
    for closed in (*([each] for each in range(1, count + 1)), range(1, count + 1, 2)):
        await table.close_segments(closed, segment_count=count)
        inside = [each for each in SOURCES if segment_of(ip_address(each), segment_count=count) in closed]
        assert [each for each in SOURCES if not passes(message(), each)] == inside


@pytest.mark.parametrize("port", [500, 4500])
async def test_only_first_requests_are_dropped_and_only_while_closed(table, port):
    probe = encode_liveness_probe(
        spi_i=b"i" * 8, key_exchange=bytes(96), nonce=bytes(16), is_for_gateway=True
    )
    first = [message(), *(message(version=0x10, exchange=each, flags=0) for each in (2, 4))]
    later = [message(responder=b"r" * 8, exchange=35), message(responder=b"r" * 8, version=0x10, exchange=2)]
    await table.close_segments([1], segment_count=1)
    assert not any(passes(each, port=port) for each in first)
    assert all(passes(each, port=port) for each in (probe, message(flags=0x20), *later))
    await table.close_segments([], segment_count=1)
    assert all(passes(each, port=port) for each in first)


async def test_segments_open_by_themselves(table, monkeypatch):
    monkeypatch.setattr(login_filter, "EXPIRY_S", 0.02)
    await table.close_segments([1], segment_count=1)
    await trio.sleep(0.1)
    assert passes(message())


async def test_a_saved_ruleset_loads(table):
    await table.close_segments(range(1, 17), segment_count=16)
    saved = await trio.run_process(["nft", "list", "ruleset"], capture_stdout=True)
    assert b"gossipsa-logins" in saved.stdout
    await trio.run_process(["nft", "-f", "-"], stdin=b"flush ruleset\n" + saved.stdout)


async def test_a_refusal_is_logged_once(table, monkeypatch, caplog):
    def refuse(*_):
        raise KernelError("no nftables", errno=95)

    monkeypatch.setattr(Connection, "commit", refuse)
    for segments in ([1], []):
        await table.close_segments(segments, segment_count=1)
    assert caplog.text.count("no nftables") == 1
