"""Takes samples of the ESP packets that the kernel may be dropping.

Raw sockets see packets after the firewall and before IPsec. They are open only while the kernel counts IPsec
errors, and leave out the SPIs that work. Packet sockets see them before the firewall, and are open only for
addresses at which nothing is accepted. So a gateway on which all is well copies no packet.
"""

import logging
import socket
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import trio

from gossipsa.backends.addresses.client_packets import decode_client_packet
from gossipsa.backends.kernel.xfrm.ike_sockets import open_raw_socket
from gossipsa.backends.packets import bpf, ip
from gossipsa.backends.packets.bpf import Instruction
from gossipsa.backends.packets.link import open_packet_socket
from gossipsa.core.model.inputs import EspSample
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint, IpAddress

logger = logging.getLogger(__name__)

_UDP, _ESP, _LINK = socket.IPPROTO_UDP, socket.IPPROTO_ESP, 0
_OPEN_READINGS = 30
"""A client may send only now and then, so sampling goes on after the last error."""
_WORKING_MAX, _SUSPECTS_MAX, _ADDRESSES_MAX = 900, 64, 250
"""Per filter. Further working SPIs are divided into ranges, which take turns."""
_AT_ONCE_MAX, _LOUD = 256, 32
"""An SPI with `_LOUD` packets in one reading is left out of the next, so that it hides no other."""
_BUFFER_BYTES, _PACKET_BYTES = 96 << 10, 0xFFFF
_UDP_BYTES, _ESP_BYTES_MIN = 8, 16


class DropCounts(NamedTuple):
    """From /proc/net/xfrm_stat. Any sender can raise them."""

    inbound: int
    blocked: int
    unrouted: int


def read_drop_counts() -> DropCounts | None:
    """None for a kernel without CONFIG_XFRM_STATISTICS."""
    with suppress(OSError, ValueError):
        words = Path("/proc/self/net/xfrm_stat").read_text().split()
        counts = dict(zip(words[::2], map(int, words[1::2]), strict=True))
        return DropCounts(
            sum(count for name, count in counts.items() if name.startswith("XfrmIn")),
            sum(count for name, count in counts.items() if name.endswith("PolBlock")),
            counts.get("XfrmOutBundleGenError", 0),
        )
    return None


def read_udp_drops(port: int) -> int:
    """Count the datagrams that the UDP sockets of a port have dropped, because their queues were full."""
    drops, ending = 0, f":{port:04X}"
    for table in ("udp", "udp6"):
        with suppress(OSError, ValueError, IndexError):
            sockets = map(str.split, Path("/proc/self/net", table).read_text().splitlines())
            drops += sum(int(each[-1]) for each in sockets if each[1].endswith(ending))
    return drops


class EspSampler:
    """Call `read` before each dump of the SAs, and `aim` after it."""

    def __init__(self, nat_port: int) -> None:
        self._port = nat_port
        self._sockets: dict[tuple[int, int], tuple[socket.socket, list[Instruction]]] = {}
        """By IP version and protocol, each with its filter."""
        self._readings = self._open_until = 0
        self._seen: Counter[int] = Counter()
        self._has_warned = False

    def close(self) -> None:
        while self._sockets:
            self._sockets.popitem()[1][0].close()

    def read(self) -> list[EspSample]:
        """Return the packets that have arrived since the last call, as far as the buffers held them."""
        samples = [each for key, (raw, _) in self._sockets.items() for each in _drain(raw, *key)]
        self._seen = Counter(each.spi for each in samples)
        return samples

    async def aim(
        self, working: Collection[int], stalled: Sequence[IpAddress], *, has_drops: bool = True
    ) -> None:
        """Choose what to sample until the next reading."""
        self._readings += 1
        if has_drops:
            self._open_until = self._readings + _OPEN_READINGS
        by_spi = self._spi_filter(working) if self._readings < self._open_until else []
        for version in (4, 6):
            find_body = Instruction(bpf.SET_X_TO_HEADER_LENGTH if version == 4 else bpf.SET_X, 0, 0, 0)
            in_udp = [find_body, *self._require_port(), Instruction(bpf.LOAD_WORD_AFTER_X, 0, 0, _UDP_BYTES)]
            plain = [find_body, Instruction(bpf.LOAD_WORD_AFTER_X, 0, 0, 0)]
            await self._set((version, _UDP), by_spi and in_udp + by_spi)
            await self._set((version, _ESP), by_spi and plain + by_spi)
            await self._set((version, _LINK), self._link_filter(version, stalled))

    def _require_port(self) -> list[Instruction]:
        load = Instruction(bpf.LOAD_HALF_AFTER_X, 0, 0, 2)
        return [load, Instruction(bpf.JUMP_IF_EQUAL, 1, 0, self._port), bpf.DROP]

    def _spi_filter(self, working: Collection[int]) -> list[Instruction]:
        loud = {spi for spi, count in self._seen.items() if count >= _LOUD}
        suspects = islice((it for it in self._seen if it not in loud and it not in working), _SUSPECTS_MAX)
        # In UDP, 0 marks an IKE message.
        spis = sorted({0, *working, *loud})
        starts = range(0, len(spis), _WORKING_MAX)
        spis = spis[starts[self._readings % len(starts)] :]
        return [
            *bpf.if_among(sorted(suspects), bpf.ACCEPT),
            Instruction(bpf.JUMP_IF_ABOVE, 0, 1, spis[0]),
            Instruction(bpf.JUMP_IF_ABOVE, 0, 1, min(spis[_WORKING_MAX:], default=1 << 32) - 1),
            bpf.DROP,
            *bpf.if_among(spis[:_WORKING_MAX], bpf.DROP),
            bpf.ACCEPT,
        ]

    def _link_filter(self, version: int, addresses: Sequence[IpAddress]) -> list[Instruction]:
        words = sorted(int.from_bytes(each.packed[-4:]) for each in addresses if each.version == version)
        if not words:
            return []
        is_udp = [
            Instruction(bpf.JUMP_IF_EQUAL, 0, 3, _UDP),
            Instruction(bpf.SET_X_TO_HEADER_LENGTH, 0, 0, 0)
            if version == 4
            else Instruction(bpf.SET_X, 0, 0, ip.HEADER_BYTES[6]),
            *self._require_port(),
        ]
        return [
            Instruction(bpf.LOAD_BYTE, 0, 0, ip.PROTOCOL_AT[version]),
            Instruction(bpf.JUMP_IF_EQUAL, len(is_udp), 0, _ESP),
            *is_udp,
            Instruction(bpf.LOAD_WORD, 0, 0, ip.HEADER_BYTES[version] - 4),
            *bpf.if_among(words[:_ADDRESSES_MAX], bpf.ACCEPT),
            bpf.DROP,
        ]

    async def _set(self, key: tuple[int, int], program: list[Instruction]) -> None:
        """An empty filter closes the socket."""
        raw, current = self._sockets.get(key, (None, []))
        if program == current:
            return
        if raw is not None and not program:
            await trio.to_thread.run_sync(raw.close)
            del self._sockets[key]
            return
        try:
            if (raw := raw or _open(*key)) is not None:
                self._sockets[key] = raw, program
                bpf.replace_filter(raw, program)
        except (OSError, KernelError) as error:
            if not self._has_warned:
                logger.warning("cannot check whether the kernel drops clients' packets: %s", error)
            self._has_warned = True


def _open(version: int, protocol: int) -> socket.socket | None:
    if protocol == _LINK:
        raw: socket.socket | None = open_packet_socket(ip.ETHERTYPES[version], [bpf.DROP])
    else:
        raw = open_raw_socket(ip.FAMILIES[version], protocol, [bpf.DROP])
    if raw is not None:
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _BUFFER_BYTES)
    return raw


def _drain(raw: socket.socket, version: int, protocol: int) -> Iterator[EspSample]:
    sender: Any
    for _ in range(_AT_ONCE_MAX):
        try:
            data, ancillary, _, sender = raw.recvmsg(_PACKET_BYTES, 64)
        except OSError:
            return
        packet = None
        if version == 6 and protocol != _LINK:
            for ends in decode_client_packet(socket.AF_INET6, protocol, data, ancillary, sender):
                packet = ip.Packet(ends.source.address, ends.destination.address, protocol, data)
        elif protocol != _LINK or sender[2] == socket.PACKET_HOST:
            packet = ip.decode_ip(data)
        if packet is not None and (sample := as_sample(packet, is_from_link=protocol == _LINK)):
            yield sample


def as_sample(packet: ip.Packet, *, is_from_link: bool) -> EspSample | None:
    """Return the ESP in an IP packet; None for a NAT keepalive or an IKE message."""
    header = packet.body[: _UDP_BYTES if packet.protocol == _UDP else 0]
    esp = packet.body[len(header) :]
    if len(esp) < _ESP_BYTES_MIN or not any(esp[:4]):
        return None
    return EspSample(
        source=Endpoint(packet.source, int.from_bytes(header[:2])),
        destination=Endpoint(packet.destination, int.from_bytes(header[2:4])),
        is_in_udp=bool(header),
        packet=esp,
        is_from_link=is_from_link,
    )
