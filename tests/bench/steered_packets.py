"""The kernel's CPU time for a client's packet, with and without the steering rules. Runs in the lab's kernel.

    sender -- wan -- this namespace, the gateway -- lan -- sink

The kernel handles a packet on a veth pair in the call that sends it. A run to a hardware address that the
gateway lacks gives the sender's own share, which is subtracted.
"""

import ctypes
import json
import os
import socket
import struct
import subprocess
import sys
import time
from contextlib import closing
from ipaddress import IPv4Address
from pathlib import Path

import trio
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from gossipsa.backends.packets.ip import Packet
from gossipsa.backends.steering.probes import Probes
from gossipsa.backends.steering.rules import Steering, set_of
from gossipsa.backends.steering.table import SteeringTable, remove_steering
from tests.lab.namespaces import socket_in

_PUBLIC, _OWN, _NOWHERE = "203.0.113.1", "192.0.2.102", "198.18.0.1"
_STEERING = Steering(IPv4Address(_PUBLIC), tuple(IPv4Address(f"192.0.2.10{each}") for each in (1, 2, 3)))
_CLIENTS, _INNER_BYTES = 50_000, 1_398
_BATCH, _BATCHES, _ROUNDS = 500, 4, 15
_PATIENCE_NS = 5 * 10**9
_KEY = bytes(20)
_CIPHERS = {
    "AES-GCM": (0xC000_0001, f"aead rfc4106(gcm(aes)) 0x{_KEY.hex()} 128"),
    "null": (0xC000_0002, 'enc ecb(cipher_null) "" auth digest_null ""'),
}
_OTHERS_SPI = 0xC000_0003
_UDP_ENCAP, _ESP_IN_UDP = 100, 2
_NETWORK = f"""
netns add sender
netns add sink
link add wan address 02:00:00:00:00:01 up type veth peer name wan address 02:00:00:00:00:02 netns sender
link add lan up type veth peer name lan netns sink
address add {_OWN}/24 dev wan
address add 10.0.0.1/24 dev lan
route add default via 192.0.2.1
neighbour add 192.0.2.103 lladdr 02:00:00:00:00:03 dev wan
neighbour add 10.0.0.2 lladdr 02:00:00:00:00:04 dev lan
xfrm policy add src 10.99.0.1 dst 10.0.0.2 dir fwd tmpl src 100.64.0.1 dst {_OWN} proto esp mode tunnel
"""
_SENDER = f"""
link set wan up
address add 100.64.0.1/32 dev wan
route add default via 192.0.2.10 dev wan onlink
neighbour add 192.0.2.10 lladdr 02:00:00:00:00:01 dev wan
route add {_NOWHERE} dev wan
neighbour add {_NOWHERE} lladdr 02:00:00:00:00:09 dev wan
"""


def _esp(cipher: str, spi: int) -> bytes:
    inner = Packet(IPv4Address("10.99.0.1"), IPv4Address("10.0.0.2"), 253, bytes(_INNER_BYTES - 20))
    header, text = struct.pack("!II", spi, 1), inner.header() + inner.body + b"\0\4"
    return header + (
        text if cipher == "null" else bytes(8) + AESGCM(_KEY[:16]).encrypt(bytes(12), text, header)
    )


def _send_ns(to: str, packet: bytes, *, leaves_by: str = "") -> float:
    """Return the time for one packet, in one call of sendmmsg for each batch."""

    def sent() -> int:
        lines = Path("/proc/net/dev").read_text().splitlines()
        return sum(int(each.split()[10]) for each in lines if each.split()[0] == f"{leaves_by}:")

    data = ctypes.create_string_buffer(packet)
    vector = ctypes.create_string_buffer(struct.pack("PN", ctypes.addressof(data), len(packet)))
    messages = struct.pack("PIPNPNi0PI0P", 0, 0, ctypes.addressof(vector), 1, 0, 0, 0, 0) * _BATCH
    send, batch = ctypes.CDLL(None).sendmmsg, ctypes.create_string_buffer(messages)
    with socket_in("sender", lambda: socket.socket(type=socket.SOCK_DGRAM)) as link:
        link.bind(("0.0.0.0", 4500))
        link.connect((to, 4500))
        before, began_ns = sent(), time.perf_counter_ns()
        count = sum(send(link.fileno(), batch, _BATCH, 0) for _ in range(_BATCHES))
        # Under load, the kernel leaves the rest to a thread.
        while leaves_by and sent() - before < count and time.perf_counter_ns() - began_ns < _PATIENCE_NS:
            os.sched_yield()
        took_ns = time.perf_counter_ns() - began_ns
    assert count == _BATCH * _BATCHES, count
    assert not leaves_by or sent() - before >= count, f"{sent() - before} of {count} left by {leaves_by}"
    return took_ns / count


async def _load(table: SteeringTable) -> None:
    keys = {os.urandom(4): _STEERING.addresses[each % 3] for each in range(_CLIENTS)}
    keys |= {spi.to_bytes(4): IPv4Address(_OWN) for spi, _ in _CIPHERS.values()}
    keys[_OTHERS_SPI.to_bytes(4)] = _STEERING.addresses[2]
    await table.load(())
    await table.write({key: set_of(address, key) for key, address in keys.items()})


def _shortest(runs: dict[str, tuple[str, bytes, str]]) -> dict[str, float]:
    """Other load on the machine only ever adds time."""
    rounds = [
        {name: _send_ns(to, data, leaves_by=by) for name, (to, data, by) in runs.items()}
        for _ in range(_ROUNDS)
    ]
    return {name: min(each[name] for each in rounds) for name in runs}


def main() -> None:
    states = "".join(
        f"xfrm state add src 100.64.0.1 dst {_OWN} proto esp spi {spi} mode tunnel {algorithms} "
        "encap espinudp 4500 4500 0.0.0.0\n"
        for spi, algorithms in _CIPHERS.values()
    )
    for options, commands in (
        ((), _NETWORK + states),
        (("-n", "sender"), _SENDER),
        (("-n", "sink"), "link set lan up"),
    ):
        subprocess.run(["ip", *options, "-batch", "-"], input=commands, text=True, check=True)
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    packets = {cipher: _esp(cipher, spi) for cipher, (spi, _) in _CIPHERS.items()}
    direct = {cipher: (_OWN, data, "lan") for cipher, data in packets.items()}
    with socket.socket(type=socket.SOCK_DGRAM) as ike, closing(SteeringTable(_STEERING)) as table:
        ike.bind(("0.0.0.0", 4500))
        ike.setsockopt(socket.IPPROTO_UDP, _UDP_ENCAP, _ESP_IN_UDP)
        time.sleep(1)
        found = _shortest(
            {"sending": (_NOWHERE, packets["null"], "")}
            | {f"{name} plain": it for name, it in direct.items()}
        )
        trio.run(_load, table)
        with closing(Probes(_STEERING)) as probes:
            probes.send("wan", IPv4Address(_OWN), b"")
            found |= _shortest(
                {"passed on": (_PUBLIC, _esp("null", _OTHERS_SPI), "wan")}
                | {f"{name} second hop": each for name, each in direct.items()}
                | {f"{name} first hop": (_PUBLIC, data, "lan") for name, data in packets.items()}
            )
        remove_steering()
    sending_ns = found.pop("sending")
    Path(sys.argv[1]).write_text(json.dumps({name: each - sending_ns for name, each in found.items()}))


if __name__ == "__main__":
    main()
