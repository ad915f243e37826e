"""What leaves a public link in the clear is seen, whoever sent it, and nothing else is taken for it."""

import socket
import struct
from ipaddress import ip_address

import pytest

from tests.lab import topology
from tests.lab.clear_text import clear_packets
from tests.system.conftest import RunScenario

INNER = ("10.99.1.1", topology.SERVER_ADDRESS)
INNER_6 = ("fd99::1:1", topology.SERVER_ADDRESS_6)
OUTER = ("10.0.1.2", "10.0.2.2")
OUTER_6 = ("2001:db8:1::2", "2001:db8:2::2")
PING, PING_6 = bytes([8, 0]) + bytes(6), bytes([128, 0]) + bytes(6)


def ip(addresses: tuple[str, str], protocol: int, body: bytes, *, fragment_offset: int = 0) -> bytes:
    source, destination = (ip_address(address) for address in addresses)
    packed = source.packed + destination.packed
    if source.version == 6:
        return struct.pack("!IHBB", 6 << 28, len(body), protocol, 64) + packed + body
    flags = fragment_offset // 8
    return struct.pack("!BBHHHBBH", 0x45, 0, 20 + len(body), 0, flags, 64, protocol, 0) + packed + body


def ports(source: int, destination: int) -> bytes:
    return struct.pack("!HHHH", source, destination, 8, 0)


def seen(packet: bytes) -> list[str]:
    frame = bytes(20) + packet
    header = struct.pack("<IHHiIII", 0xA1B23C4D, 2, 4, 0, 0, 65535, 276)
    return [
        str(each)
        for each in clear_packets(header + struct.pack("<IIII", 1, 0, len(frame), len(frame)) + frame)
    ]


@pytest.mark.parametrize(
    ("packet", "said"),
    [
        (ip(INNER, socket.IPPROTO_ICMP, PING), "10.99.1.1 > 192.168.7.10 protocol 1"),
        (ip(INNER_6, socket.IPPROTO_ICMPV6, PING_6), "fd99::1:1 > fd07::10 protocol 58"),
        # What transport mode should seal has outer addresses.
        (ip(OUTER, socket.IPPROTO_TCP, ports(40000, 80)), "10.0.1.2 > 10.0.2.2 protocol 6"),
        (
            ip(OUTER, socket.IPPROTO_IPIP, ip(INNER, socket.IPPROTO_ICMP, PING)),
            "10.0.1.2 > 10.0.2.2 protocol 4",
        ),
    ],
)
def test_traffic_in_the_clear_is_found(packet: bytes, said: str) -> None:
    assert seen(packet) == [said]


@pytest.mark.parametrize(("protocol", "said"), [(50, []), (135, [f"{' > '.join(OUTER_6)} protocol 135"])])
def test_headers_of_mobile_nodes_are_looked_through(protocol: int, said: list[str]) -> None:
    home_address = bytes([protocol, 2]) + bytes(22)
    assert seen(ip(OUTER_6, socket.IPPROTO_DSTOPTS, home_address + bytes(16))) == said


@pytest.mark.parametrize(
    ("outer", "protocol"), [(OUTER, socket.IPPROTO_ICMP), (OUTER_6, socket.IPPROTO_ICMPV6)]
)
def test_errors_are_judged_by_what_they_quote(outer: tuple[str, str], protocol: int) -> None:
    unreachable = bytes([3, 1]) + bytes(6)
    assert seen(ip(outer, protocol, unreachable + ip(outer, socket.IPPROTO_ESP, bytes(8)))) == []
    assert seen(ip(outer, protocol, unreachable + ip(INNER, socket.IPPROTO_ICMP, PING))) == [
        f"10.99.1.1 > 192.168.7.10 protocol 1, quoted by an ICMP error {' > '.join(outer)}"
    ]


@pytest.mark.parametrize(
    "packet",
    [
        ip(OUTER, socket.IPPROTO_UDP, ports(4500, 40000)),
        ip(OUTER_6, socket.IPPROTO_TCP, ports(40000, 7946)),
        # A neighbour solicitation; a report of groups behind a hop-by-hop header.
        ip(OUTER_6, socket.IPPROTO_ICMPV6, bytes([135]) + bytes(23)),
        ip(OUTER_6, 0, bytes([58, 0]) + bytes(6) + bytes([143]) + bytes(7)),
        # The later fragment of an IKE message has no ports.
        ip(OUTER, socket.IPPROTO_UDP, bytes(64), fragment_offset=1480),
    ],
)
def test_what_a_network_needs_is_no_clear_text(packet: bytes) -> None:
    assert seen(packet) == []


@pytest.mark.lab
def test_moving_address_sends_nothing_in_the_clear(run_scenario: RunScenario) -> None:
    findings = run_scenario("address_clear_text", timeout_s=240)
    assert findings["clear_text"] == []
    assert "".join(findings["holders"]) in ("abab", "abac")


@pytest.mark.lab
def test_packets_of_a_client_without_policies_are_seen(run_scenario: RunScenario) -> None:
    findings = run_scenario("leaking_client", timeout_s=90)
    ping = f"{findings['client']} > {topology.SERVER_ADDRESS} protocol 1"
    leaked = [packet for packet in findings["clear_text"] if packet.endswith(ping)]
    assert len(leaked) >= findings["pings_after"] > 10
    assert not any(packet.startswith("-") for packet in findings["clear_text"])
