"""A second implementation, written from docs/internals/protocol.md. It shares only Noise with gossipsa."""

from hashlib import blake2b

import msgspec

from gossipsa.identifiers import GatewayInstance
from gossipsa.wire import noise
from gossipsa.wire.channel import Channel
from gossipsa.wire.key_pair import KeyPair
from gossipsa.wire.sessions import Opened
from tests.authorities import MESH
from tests.wire.test_sessions import KEYS, A, B, make_sessions


def text(value: str) -> bytes:
    return len(value.encode()).to_bytes(2, "big") + value.encode()


def test_whoever_follows_the_page_is_understood() -> None:
    own, peer = KEYS[A].exchange, KEYS[B].exchange.public
    ephemeral = KeyPair.from_private(bytes([9]) * 32)
    hint = blake2b(text(MESH) + text(A) + own.public, digest_size=8, person=b"gossipsa hint").digest()
    start = noise.begin(text(MESH) + text(A) + text(B), initiator=own.public, responder=peer)
    index, boot = b"my index", b"my boot, 16 byte"
    greeting = msgspec.msgpack.encode([index, boot, 3, 1 << 50, 0, "a field of level 3"])
    state, message = noise.write_first(start, greeting, own=own, peer=peer, ephemeral=ephemeral)

    b = make_sessions(B)
    _, (welcome,) = b.open(b"\x02\x01" + hint + message, now_ns=0)
    assert welcome.data[:10] == b"\x02\x02" + index
    state, answer = noise.read_second(state, welcome.data[10:], own=own, ephemeral=ephemeral)
    their_index, their_boot, level, number, capabilities = msgspec.msgpack.decode(answer)
    assert (their_boot, level) == (bytes(16), 2)
    assert number > 0
    assert capabilities == 0b1101111111

    sending, receiving = state.split()
    for kind, nonce in ((3, 1), (4, 1 << 63 | 1)):
        header = bytes([2, kind]) + their_index + (1).to_bytes(8, "big")
        opened, confirmation = b.open(header + noise.seal(sending, nonce, b"payload"), now_ns=0)
        assert opened == Opened(GatewayInstance(A, boot), b"payload")
        for confirmed in confirmation:
            assert confirmed.data[:18] == b"\x02\x03" + index + (1).to_bytes(8, "big")
            assert noise.open_sealed(receiving, 1, confirmed.data[18:]) == b""
    (said,) = b.seal(A, b"answer", channel=Channel.STREAM, now_ns=1)
    assert noise.open_sealed(receiving, 1 << 63 | 1, said.data[18:]) == b"answer"
