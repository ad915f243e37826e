"""The steering rules on this machine's kernel. The test is the router, and sees what the gateway sends."""

import os
import shutil
import socket
import struct
import subprocess
from collections import Counter
from contextlib import ExitStack, closing, suppress
from ipaddress import IPv4Address, ip_network

import pytest
import trio

from gossipsa.backends.packets.ip import Packet, checksum, decode_ip
from gossipsa.backends.packets.link import ETH_P_ALL, open_packet_socket
from gossipsa.backends.packets.udp import build_datagram
from gossipsa.backends.steering.probes import Probes
from gossipsa.backends.steering.rules import SHARED, Steering, set_of
from gossipsa.backends.steering.table import SteeringTable, remove_steering
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint
from tests.backends.strongswan.real_charon import network_namespace

PUBLIC, CLIENT, NEIGHBOUR = map(IPv4Address, ("203.0.113.1", "100.64.0.1", "192.0.2.20"))
ALL = FIRST, OWN, THIRD = tuple(IPv4Address(f"192.0.2.10{each}") for each in (1, 2, 3))
STEERING, LAN = Steering(PUBLIC, ALL), [ip_network("192.0.2.0/24")]
SPI, IKE_SPIS = b"\xc1\2\3\4", bytes(range(1, 17))
TABLE = "ip gossipsa-steering"
_HARDWARE = "02:00:00:00:00:01"
_NETWORK = f"""
link add wan address {_HARDWARE} up type veth peer name router
link set router up
address add 192.0.2.10/24 dev wan
address add {OWN}/32 dev wan
route add default via 192.0.2.1
""" + "".join(
    f"neighbour add 192.0.2.{each} lladdr 02:00:00:00:00:02 dev wan\n" for each in (1, 20, 101, 103)
)


def shell(script):
    return subprocess.run(["sh", "-ec", script], check=True, capture_output=True, text=True).stdout


def udp(data, *, port=4500, source=CLIENT):
    datagram = build_datagram(Endpoint(source, 40_000), Endpoint(PUBLIC, port), data)
    return Packet(source, PUBLIC, socket.IPPROTO_UDP, datagram).header() + datagram


def ike(exchange):
    return bytes(4) + IKE_SPIS + bytes((46, 0x20, exchange, 0x08)) + bytes(8)


class Gateway:
    def __init__(self, stack):
        self.table = stack.enter_context(closing(SteeringTable(STEERING)))
        self.router = stack.enter_context(open_packet_socket())
        self.router.bind(("router", ETH_P_ALL))
        self.charon = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK))
        self.charon.setsockopt(socket.IPPROTO_IP, socket.IP_PKTINFO, 1)
        self.charon.bind(("0.0.0.0", 4500))

    async def list(self, key, address):
        await self.table.write({key: set_of(address, key)})

    def arrive(self, *packets):
        """Return how many packets then go to each destination, on this host or on the LAN."""
        found, self.left = Counter(), []
        for packet in packets:
            self.router.sendto(packet, ("router", 0x0800, 0, 0, bytes.fromhex(_HARDWARE.replace(":", ""))))
            found.update(self.collect())
        return found

    def collect(self):
        with suppress(BlockingIOError):
            while ancillary := self.charon.recvmsg(9_000, 64)[1]:
                yield IPv4Address(ancillary[0][2][8:12])
        with suppress(BlockingIOError):
            while True:
                data, (_, ethertype, kind, *_) = self.router.recvfrom(9_000)
                if (ethertype, kind) == (0x0800, socket.PACKET_OTHERHOST):
                    self.left.append(data)
                    yield IPv4Address(data[16:20])


@pytest.fixture
async def gateway():
    if os.geteuid() or not shutil.which("nft"):
        pytest.skip("needs root and nftables")
    with network_namespace(), ExitStack() as stack:
        shell(f"echo '{_NETWORK}' | ip -batch -; echo 1 > /proc/sys/net/ipv4/conf/wan/forwarding")
        made = Gateway(stack)
        await made.table.load(LAN)
        yield made


@pytest.mark.parametrize("address", ALL)
async def test_listed_spis_go_to_their_address_alone(gateway, address):
    await gateway.list(SPI, address)
    await gateway.list(IKE_SPIS, address)
    assert gateway.arrive(udp(SPI + bytes(40)), udp(ike(37)), udp(ike(35))) == {address: 3}
    assert all(decode_ip(each).body_checksum() == 0 for each in gateway.left)


@pytest.mark.parametrize("data", [SPI + bytes(40), ike(37), b"\xff"], ids=["ESP", "IKE", "keepalive"])
async def test_other_packets_go_to_every_address_once(gateway, data):
    assert gateway.arrive(udp(data)) == dict.fromkeys(ALL, 1)
    shell(f"ip address add {FIRST}/32 dev wan")
    assert gateway.arrive(udp(data)) == dict.fromkeys(ALL, 1)
    shell(f"ip address del {FIRST}/32 dev wan; ip address del {OWN}/32 dev wan")
    shell("for host in 101 102; do ip neighbour replace 192.0.2.$host lladdr 02:00:00:00:00:02 dev wan; done")
    assert gateway.arrive(udp(data)) == dict.fromkeys(ALL, 1)


async def test_only_a_login_marks_the_public_address_as_used(gateway):
    gateway.arrive(udp(SPI + bytes(40)), udp(ike(37)))
    assert not await gateway.table.has_logins()
    gateway.arrive(udp(ike(34)[4:], port=500))
    await gateway.table.load(LAN)
    assert await gateway.table.has_logins()
    with closing(SteeringTable(Steering(PUBLIC + 1, ALL))) as other:
        assert not await other.has_logins()


async def test_a_handshake_stays_at_one_address_and_clients_spread(gateway):
    spread = Counter()
    for source in (CLIENT + each for each in range(90)):
        ((address, count),) = gateway.arrive(*(udp(ike(it), source=source) for it in (34, 43, 35))).items()
        assert count == 3
        if address != OWN:
            assert gateway.arrive(udp(ike(34)[4:], port=500, source=source)) == {address: 1}
        spread[address] += 1
    assert all(spread[each] > 20 for each in ALL)


async def test_a_flood_is_limited_only_for_complete_addresses_and_spares_other_packets(gateway, monkeypatch):
    monkeypatch.setattr("gossipsa.backends.steering.rules.COPIES_A_SECOND_MAX", limit := 5)
    monkeypatch.setattr("gossipsa.backends.steering.table._COMPLETE_NS", 600 * 10**9)
    count, began_s = 300, trio.current_time()
    await gateway.table.load(LAN)
    await gateway.list(SPI, THIRD)
    await gateway.table.write({b"\xc2\0\0\0": SHARED})
    await gateway.table.renew([FIRST, OWN])
    flood = [udp(b"\xc3" + bytes(40))] * count
    found = gateway.arrive(*flood, udp(b"\xc2" + bytes(40)))
    assert found[FIRST] <= limit * (1 + trio.current_time() - began_s) + 1 < count
    assert found[OWN] == found[THIRD] == count + 1
    # It is in use at two addresses.
    assert gateway.arrive(*[udp(b"\xc2" + bytes(40))] * 30) == dict.fromkeys(ALL, 30)
    assert gateway.arrive(*[udp(b"\xff")] * limit) == dict.fromkeys(ALL, limit)
    assert gateway.arrive(udp(SPI + bytes(40))) == {THIRD: 1}


async def test_the_fragments_of_a_packet_meet_at_one_gateway(gateway):
    await gateway.list(SPI, OWN)
    gatherers = set()
    for source in (CLIENT + each for each in range(12)):
        whole, fragments = udp(SPI + bytes(1_000), source=source), []
        for offset, body in ((0x2000, whole[20:820]), (100, whole[820:])):
            header = whole[:2] + struct.pack("!HHH", 20 + len(body), 7, offset) + whole[8:10]
            fragments.append(header + checksum(header + whole[12:20]).to_bytes(2) + whole[12:20] + body)
        found = gateway.arrive(*fragments)
        assert found in ({OWN: 1}, {PUBLIC: 2})
        assert [each[20:] for each in gateway.left] in ([], [each[20:] for each in fragments])
        gatherers.update(found)
    assert gatherers == {OWN, PUBLIC}


async def test_replies_come_from_the_public_address_except_to_neighbours(gateway):
    gateway.left = []
    source = [(socket.IPPROTO_IP, socket.IP_PKTINFO, bytes(4) + OWN.packed + bytes(4))]
    for to, data in ((CLIENT, bytes(40)), (NEIGHBOUR, bytes(3))):
        gateway.charon.sendmsg([data], source, 0, (str(to), 4500))
    assert list(gateway.collect()) == [CLIENT, NEIGHBOUR]
    assert [decode_ip(each).source for each in gateway.left] == [PUBLIC, OWN]
    shell("nft flush ruleset")
    with pytest.raises(PermissionError):
        gateway.charon.sendmsg([bytes(40)], source, 0, (str(CLIENT), 4500))


async def test_every_gateway_learns_a_path_mtu(gateway):
    sent = build_datagram(Endpoint(PUBLIC, 4500), Endpoint(CLIENT, 40_000), bytes(1_400))
    quoted = Packet(PUBLIC, CLIENT, socket.IPPROTO_UDP, sent).header() + sent[:16]
    error = Packet(CLIENT + 1, PUBLIC, socket.IPPROTO_ICMP, struct.pack("!BBHHH", 3, 4, 0, 0, 1_300) + quoted)
    assert gateway.arrive(error.encode(checksum_at=2)) == {FIRST: 1, THIRD: 1}
    assert "mtu 1300" in shell(f"ip route get {CLIENT}")
    for each in map(decode_ip, gateway.left):
        assert (each.body_checksum(), decode_ip(each.body[8:]).source) == (0, each.destination)


@pytest.mark.parametrize(
    ("fault", "passed"),
    [
        ("true", {1, 2, 3, 255}),
        ("echo 0 > /proc/sys/net/ipv4/conf/wan/forwarding", {2, 255}),
        ("nft add chain ip own c '{ type filter hook forward priority 0; policy drop; }'", {2, 255}),
        ("nft add chain ip own c '{ type filter hook output priority 0; policy drop; }'", {1, 2, 3}),
        (
            "nft add chain netdev own c '{ type filter hook ingress device wan priority 0; policy drop; }'",
            set(),
        ),
        (f"ip route add {THIRD} via 192.0.2.1", {1, 2, 255}),
        (f"ip neighbour del {THIRD} dev wan", {1, 2, 3, 255}),
    ],
)
async def test_probes_show_this_gateways_faults_only(gateway, fault, passed):
    # The router's end of the link is in the same namespace.
    deaf = "nft add chain netdev own r '{ type filter hook ingress device router priority 0; policy drop; }'"
    shell(f"nft add table ip own; nft add table netdev own; {deaf}; {fault}")
    with closing(Probes(STEERING)) as own, closing(Probes(STEERING)) as other:
        own.send("wan", IPv4Address("192.0.2.10"), b"own")
        other.send("router", NEIGHBOUR, b"other")
        assert set(own.arrived()) == {(each, b"other") for each in STEERING.probes}
    assert await gateway.table.renew(()) == passed
    gateway.left = []
    assert FIRST not in gateway.collect()


@pytest.mark.parametrize(
    "damage",
    [
        "nft flush ruleset",
        f"nft flush chain {TABLE} leaving",
        f"nft insert rule {TABLE} steer drop",
        f"nft flush set {TABLE} esp-{THIRD}",
        "nft flush ruleset; nft -f $SAVED",
    ],
)
async def test_damage_is_noticed_and_repaired(gateway, damage, tmp_path):
    shell(f"nft list table {TABLE} > {tmp_path}/saved")
    await gateway.list(SPI, THIRD)
    await gateway.table.renew(())
    shell(f"SAVED={tmp_path}/saved; {damage}")
    with pytest.raises(KernelError):
        await gateway.table.renew(())
    await gateway.table.load(LAN)
    await gateway.list(SPI, THIRD)
    await gateway.table.renew(())
    assert gateway.arrive(udp(SPI + bytes(40))) == {THIRD: 1}


async def test_a_new_daemon_finds_and_moves_the_keys_of_the_last(gateway):
    keys = [(0xC000_0000 + each).to_bytes(4) for each in range(3_000)]
    await gateway.table.write({key: set_of(FIRST, key) for key in keys})
    gateway.table.close()
    with closing(SteeringTable(STEERING)) as table:
        assert sorted(await table.load(LAN)) == keys
        await table.write({keys[0]: set_of(THIRD, keys[0]), keys[1]: ""})
    found = [set(gateway.arrive(udp(each + bytes(40)))) for each in keys[:3]]
    assert found == [{THIRD}, set(ALL), {FIRST}]
    remove_steering()
    assert not shell("nft list tables")
