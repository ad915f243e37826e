"""The recorded conversation is what both implementations read in it."""

import msgspec

from examples.observer.identity import Keys
from examples.observer.noise import public_key
from gossipsa.core.mesh.mesh_message import MESSAGE_DECODER
from gossipsa.wire.channel import Channel
from gossipsa.wire.codec import encode
from gossipsa.wire.gateway_keys import GatewayKeys
from gossipsa.wire.handshake import Greeting, Parties, key_hint, make_hello, pair_context
from gossipsa.wire.identity import decode_identity
from gossipsa.wire.introduction import decode_introduction, is_endpoint_genuine
from tests.observer.conversation import GATEWAY, MESH, OBSERVER, PAGE, Reader, find, parse, render


def test_page_says_what_the_second_implementation_reads() -> None:
    page = PAGE.read_text()
    assert render(*parse(page)) == page, "record it again: python -m tests.observer.conversation"


def test_daemon_reads_the_same() -> None:
    secrets, packets = parse(PAGE.read_text())
    ours, theirs = GatewayKeys.from_seed(secrets.observer), GatewayKeys.from_seed(secrets.gateway)
    assert theirs.exchange.public == public_key(Keys(secrets.gateway).exchange)
    hello, welcome = find(packets, 1), find(packets, 2)
    greeting = msgspec.msgpack.decode(Reader(secrets, hello, welcome).greeting)
    pending = make_hello(
        Parties(
            own=ours.exchange,
            peer_public=theirs.exchange.public,
            context=pair_context(MESH, OBSERVER, GATEWAY),
        ),
        Greeting(*greeting),
        own_hint=key_hint(MESH, OBSERVER, ours.exchange.public),
        ephemeral_private=secrets.ephemeral,
    )
    assert pending.data == hello
    agreement = pending.accept(welcome)
    read = 0
    for sender, data in packets:
        if data[0] == 1:
            introduction = decode_introduction(data)
            assert is_endpoint_genuine(decode_identity(introduction.identity), introduction)
        elif data[1] in (3, 4):
            ciphers = agreement.ours if sender == OBSERVER else agreement.theirs
            payload = ciphers[Channel(data[1])].open(int.from_bytes(data[10:18], "big"), data[18:])
            if payload:
                # What the daemon writes in full, others may write without the defaults at the end.
                assert MESSAGE_DECODER.decode(encode(message := MESSAGE_DECODER.decode(payload))) == message
                read += 1
    assert read > 10
