"""Makes every gateway send to the clients all the time, and finds the ESP numbers that arrive twice."""

import contextlib
import re
import socket
import struct
import threading
from collections import defaultdict
from collections.abc import Sequence

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from tests.lab import topology
from tests.lab.namespaces import socket_in

_INTERVAL_S = 0.02
_SO_RCVBUFFORCE = 33
_ETH_P_IP = 0x0800
_PORT = 9


class NumberWatch:
    """Runs until `stop`. The clients must use plain ESP over IPv4, with AES-GCM and ESN."""

    def __init__(self, gateways: Sequence[topology.Gateway], virtual_ips: Sequence[str]) -> None:
        self._virtual_ips = virtual_ips
        self._senders = [_sender(gateway) for gateway in gateways]
        self._sink = socket_in(topology.CLIENT.name, lambda: socket.socket(type=socket.SOCK_DGRAM))
        self._sink.bind(("", _PORT))
        self._tap = socket_in(
            topology.CLIENT.name, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
        )
        self._tap.bind((topology.CLIENT.wan, _ETH_P_IP))
        self._tap.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 16 << 20)
        self._packets: dict[tuple[int, int], list[bytes]] = defaultdict(list)
        self._keys: dict[int, bytes] = {}
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def note_keys(self) -> None:
        """Read the clients' present keys. A packet for an SPI without a known key counts as real."""
        listing = topology.in_namespace(topology.CLIENT.name, ["ip", "xfrm", "state"])
        for spi, key in re.findall(r"spi 0x(\w+).*\n.*\n\s*aead \S+ 0x(\w+)", listing):
            self._keys[int(spi, 16)] = bytes.fromhex(key)

    def stop(self) -> dict[str, object]:
        """Return the counts of real and decoy packets, and each SPI and number that a real key used twice."""
        self._stopping.set()
        self._thread.join()
        real = {number: sum(map(self._is_real, packets)) for number, packets in self._packets.items()}
        return {
            "real_packets": sum(real.values()),
            "decoy_packets": sum(map(len, self._packets.values())) - sum(real.values()),
            "repeated_sequence_numbers": [number for number, count in real.items() if count > 1],
        }

    def _is_real(self, packet: bytes) -> bool:
        if key := self._keys.get(int.from_bytes(packet[:4])):
            header = packet[:4] + bytes(4) + packet[4:8]
            try:
                AESGCM(key[:-4]).decrypt(key[-4:] + packet[8:16], packet[16:], header)
            except InvalidTag:
                return False
        return True

    def _run(self) -> None:
        while not self._stopping.wait(_INTERVAL_S):
            for sender in self._senders:
                for address in self._virtual_ips:
                    with contextlib.suppress(OSError):
                        sender.sendto(b"", socket.MSG_DONTWAIT, (address, _PORT))
            with contextlib.suppress(BlockingIOError):
                while packet := self._tap.recv(2048, socket.MSG_DONTWAIT):
                    if packet[9] == socket.IPPROTO_ESP:
                        self._packets[struct.unpack_from("!II", packet, 20)].append(packet[20:])


def _sender(gateway: topology.Gateway) -> socket.socket:
    """A gateway without the client drops these packets, and only these, so other leaks remain visible."""
    selector = f"src {gateway.inner_address} dst {topology.POOLS} proto udp dport {_PORT}"
    command = f"ip xfrm policy add {selector} dir out priority 4000000000 action block"
    topology.in_namespace(gateway.name, command.split())
    sender = socket_in(gateway.name, lambda: socket.socket(type=socket.SOCK_DGRAM))
    sender.bind((gateway.inner_address, 0))
    return sender
