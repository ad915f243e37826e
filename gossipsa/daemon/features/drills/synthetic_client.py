"""The synthetic client: sends test packets to a standby as ESP in UDP, and decrypts the replies."""

import socket
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field

import trio

from gossipsa.daemon.features.drills.packets import (
    SMALL_BYTES,
    Kind,
    Probe,
    build_datagram,
    build_request,
    build_reset,
    decode_packet,
    flow_probes,
)
from gossipsa.daemon.features.drills.settings import PING
from gossipsa.daemon.features.drills.tunnel import esp_keys
from gossipsa.identifiers import Endpoint, IpAddress, Secret
from gossipsa.ipsec.esp import EspCipher, EspPacketError, peek_esp

LARGE_S = 1.5
"""How long to wait for the reply to a large ping. Learning a path MTU can cost a packet in each direction."""

_REPEAT_S = 0.25
_FLOW_ROUNDS, _FLOW_S = 2, 0.1
_OUTER_MTU_MAX = 1_500
_MTU_OPTIONS = {socket.AF_INET: (socket.IPPROTO_IP, 14), socket.AF_INET6: (socket.IPPROTO_IPV6, 24)}
"""IP_MTU and IPV6_MTU."""
_OVERHEAD = {socket.AF_INET: 20 + 40, socket.AF_INET6: 40 + 40}
"""The outer IP header, and then UDP, the ESP header, the IV and the ICV."""
_TRAILER_BYTES = 2
_MTU_MIN = 576
_NEXT_HEADERS = {4: 4, 6: 41}


@dataclass(slots=True, kw_only=True)
class Replies:
    """What came back through the tunnel."""

    answered: set[Probe] = field(default_factory=set)
    refused: set[Probe] = field(default_factory=set)
    """TCP targets that answered with a reset."""
    received: Counter[bool] = field(default_factory=Counter)
    """How many replies there were, by whether they were large."""
    large_bytes: int = 0
    """The size of the last large ping."""


class SyntheticClient:
    """One CHILD_SA's client end. Its key is used by no other instance, so its IVs cannot repeat.

    Args:
        udp: is connected to the standby.
        address: the virtual IP.
    """

    def __init__(
        self,
        udp: trio.socket.SocketType,
        *,
        token: int,
        key: Secret,
        address: IpAddress,
        targets: Sequence[Endpoint],
    ) -> None:
        self._udp = udp
        self._token = token
        self._address = address
        self._targets = targets
        self._sending = EspCipher(esp_keys(key, is_inbound=True), extended=False)
        self._receiving = EspCipher(esp_keys(key, is_inbound=False), extended=False)
        self._sequence = 0
        self._mtu = 0
        self._replies = Replies()

    async def probe(self, *, timeout_s: float, packet_bytes: int, with_flows: bool = False) -> Replies:
        """Send small packets to every target, and then a large ping to each that answered a small one."""
        self._mtu = packet_bytes
        await self._repeat({Probe(index) for index in range(len(self._targets))}, timeout_s)
        if with_flows:
            await self._send_flows()
        answered = (each.target for each in self._replies.answered if not each.flow)
        pinged = [index for index in answered if self._targets[index].port == PING]
        await self._repeat({Probe(index, is_large=True) for index in pinged}, LARGE_S)
        for index, target in enumerate(self._targets):
            if target.port != PING:
                await self._close(Probe(index), target)
        return self._replies

    async def _send_flows(self) -> None:
        """Send TCP and UDP, for the gateway to see them leave."""
        flows = flow_probes(self._targets)
        for _ in range(_FLOW_ROUNDS):
            for probe, target in flows.items():
                build = build_request if probe.flow == socket.IPPROTO_TCP else build_datagram
                await self._send(build(self._address, target, probe.label(self._token)))
            with trio.move_on_after(_FLOW_S):
                while True:
                    await self._receive(set(flows))
        for probe, target in flows.items():
            if probe.flow == socket.IPPROTO_TCP:
                await self._close(probe, target)

    async def _close(self, probe: Probe, target: Endpoint) -> None:
        # A refusal ends the conntrack entry, so a further segment would leave without source NAT.
        if probe not in self._replies.refused:
            await self._send(build_reset(self._address, target, probe.label(self._token)))

    async def _repeat(self, probes: set[Probe], timeout_s: float) -> None:
        replies = self._replies
        with trio.move_on_after(timeout_s):
            while missing := probes - replies.answered - replies.refused:
                for probe in sorted(missing):
                    size = self._large_bytes() if probe.is_large else SMALL_BYTES
                    label = probe.label(self._token)
                    await self._send(
                        build_request(self._address, self._targets[probe.target], label, size=size)
                    )
                with trio.move_on_after(_REPEAT_S):
                    while probes - replies.answered - replies.refused:
                        await self._receive(probes)

    def _large_bytes(self) -> int:
        family = socket.AddressFamily(self._udp.family)
        outer = min(self._udp.getsockopt(*_MTU_OPTIONS[family]), _OUTER_MTU_MAX)
        self._replies.large_bytes = min(self._mtu, (outer - _OVERHEAD[family]) // 4 * 4 - _TRAILER_BYTES)
        return self._replies.large_bytes

    async def _send(self, packet: bytes) -> None:
        self._sequence += 1
        sealed = self._sending.seal(
            spi=self._token,
            sequence=self._sequence,
            payload=packet,
            next_header=_NEXT_HEADERS[self._address.version],
            iv=self._sequence.to_bytes(8, "big"),
        )
        # An ICMP error about an earlier datagram surfaces here or in `recv`. It counts as a lost packet.
        with suppress(OSError):
            await self._udp.send(sealed)

    async def _receive(self, probes: set[Probe]) -> None:
        try:
            sealed = await self._udp.recv(2 * _OUTER_MTU_MAX)
            _, inner = self._receiving.open(sealed, sequence=peek_esp(sealed).sequence_low)
        except OSError, EspPacketError:
            return
        packet = decode_packet(inner, self._token)
        if packet is None:
            # An ICMP error about a UDP packet shows that the tunnel works, too.
            self._replies.received[False] += 1
            return
        if packet.kind is Kind.TOO_BIG:
            self._mtu = max(_MTU_MIN, min(self._mtu, packet.mtu))
        elif packet.kind in (Kind.REPLY, Kind.REFUSAL):
            self._replies.received[packet.probe.is_large] += 1
            if packet.probe in probes:
                (self._replies.answered if packet.kind is Kind.REPLY else self._replies.refused).add(
                    packet.probe
                )
