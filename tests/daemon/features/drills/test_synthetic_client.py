"""What the synthetic client sends through its tunnel."""

import socket
import struct
from ipaddress import ip_address

import pytest
import trio

from gossipsa.backends.packets.ip import Packet, decode_ip
from gossipsa.daemon.features.drills.packets import TOKENS
from gossipsa.daemon.features.drills.settings import PING
from gossipsa.daemon.features.drills.synthetic_client import SyntheticClient
from gossipsa.daemon.features.drills.tunnel import KEY_BYTES, esp_keys
from gossipsa.identifiers import Endpoint, Secret
from gossipsa.ipsec.esp import EspCipher, peek_esp

SYN, RST, ACK = 0x02, 0x04, 0x10
KEY, TOKEN = Secret(bytes(range(KEY_BYTES))), TOKENS[0]
CLIENT, TARGET = ip_address("10.96.0.0"), ip_address("203.0.113.80")


async def answer_tcp(link, answer, seen):
    inbound, outbound = (EspCipher(esp_keys(KEY, is_inbound=each), extended=False) for each in (True, False))
    while sealed := await link.recv(2_000):
        number = peek_esp(sealed).sequence_low
        packet = decode_ip(inbound.open(sealed, sequence=number)[1])
        if packet.protocol != socket.IPPROTO_TCP:
            continue
        source, port, sequence, flags = struct.unpack_from("!HHI5xB", packet.body)
        seen.append(flags)
        if flags == SYN and answer:
            segment = struct.pack("!HHIIBB6x", port, source, 0, sequence + 1, 0x50, answer)
            reply = Packet(TARGET, CLIENT, socket.IPPROTO_TCP, segment).encode(checksum_at=16)
            iv = number.to_bytes(8)
            await link.send(outbound.seal(spi=TOKEN, sequence=number, payload=reply, next_header=4, iv=iv))


@pytest.mark.parametrize("port", [PING, 22])
@pytest.mark.parametrize(("answer", "resets"), [(SYN | ACK, 1), (None, 1), (RST | ACK, 0)])
async def test_a_connection_is_reset_unless_the_target_has_refused_it(autojump_clock, port, answer, resets):
    ours, theirs = trio.socket.socketpair(type=socket.SOCK_DGRAM)
    client = SyntheticClient(ours, token=TOKEN, key=KEY, address=CLIENT, targets=[Endpoint(TARGET, port)])
    seen = []
    with ours, theirs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(answer_tcp, theirs, answer, seen)
            await client.probe(timeout_s=1, packet_bytes=1_400, with_flows=True)
            await ours.send(b"")
    assert (seen[0], seen.count(RST)) == (SYN, resets)
