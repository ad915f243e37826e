"""A virtual machine behind a tap device. As virtio lets it, it sends packets larger than its link takes."""

import fcntl
import os
import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from ipaddress import IPv4Address
from pathlib import Path

from tests.backends.kernel.rigs import run

GUEST = IPv4Address("10.9.0.2")
_NAME = "guest"
_TUNSETIFF = 0x400454CA
_TAP_WITHOUT_INFO_WITH_VNET_HEADER = 0x5002
_NEEDS_CHECKSUM, _GSO_TCPV4 = 1, 1
_SEGMENT_BYTES = 1000


class Guest:
    def __init__(self, tap: int) -> None:
        self._tap = tap
        self._sent_bytes = 0

    def send_tcp(self, destination: IPv4Address, *, segments: int) -> None:
        """Send one packet that somebody else has to cut into segments."""
        payload = bytes(segments * _SEGMENT_BYTES)
        ends = GUEST.packed + destination.packed
        pseudo_header = ends + struct.pack("!HH", socket.IPPROTO_TCP, 20 + len(payload))
        # Whoever cuts it up completes the checksum.
        checksum = _checksum(pseudo_header) ^ 0xFFFF
        tcp = struct.pack("!HHIIBBHHH", 1000, 2000, self._sent_bytes, 1, 0x50, 0x10, 65000, checksum, 0)
        ip = struct.pack("!BBHHHBBH", 0x45, 0, 40 + len(payload), 0, 0x4000, 64, socket.IPPROTO_TCP, 0) + ends
        ip = ip[:10] + struct.pack("!H", _checksum(ip)) + ip[12:]
        gateway = bytes.fromhex(Path(f"/sys/class/net/{_NAME}/address").read_text().strip().replace(":", ""))
        ethernet = gateway + b"\2\0\0\0\0\1" + b"\x08\x00"
        header = struct.pack("=BBHHHH", _NEEDS_CHECKSUM, _GSO_TCPV4, 54, _SEGMENT_BYTES, 34, 16)
        os.write(self._tap, header + ethernet + ip + tcp + payload)
        self._sent_bytes += len(payload)


@contextmanager
def guest(scratch: Path) -> Iterator[Guest]:
    """The virtual machine, for which this host forwards."""
    modprobe = Path("/proc/sys/kernel/modprobe").read_text().strip()
    node = scratch / "tun"
    run(f"{modprobe} tun; mknod {node} c 10 200; echo 1 > /proc/sys/net/ipv4/ip_forward")
    tap = os.open(node, os.O_RDWR)
    try:
        fcntl.ioctl(tap, _TUNSETIFF, struct.pack("16sH", _NAME.encode(), _TAP_WITHOUT_INFO_WITH_VNET_HEADER))
        run(f"ip address add {GUEST - 1}/24 dev {_NAME}; ip link set {_NAME} up")
        yield Guest(tap)
    finally:
        os.close(tap)


def _checksum(data: bytes) -> int:
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    total = (total >> 16) + (total & 0xFFFF)
    return ~(total + (total >> 16)) & 0xFFFF
