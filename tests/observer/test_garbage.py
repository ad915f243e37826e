"""Whatever arrives, from strangers or from members, an observer goes on."""

import time
from random import Random

import pytest

from examples.observer.form import pack, unpack
from examples.observer.identity import Acquaintances, Keys
from examples.observer.introductions import Endpoint
from examples.observer.observer import Observer
from examples.observer.sessions import DATAGRAM, FRAME, Sessions
from gossipsa.wire.codec import encode
from tests.authorities import DAY_S, TRUST, identity_of
from tests.authorities import keys_of as product_keys_of
from tests.observer.conversation import PAGE, parse

OWN, PEER = "observer", "gateway"
HERE, THERE = Endpoint("192.0.2.1", 7946), Endpoint("192.0.2.2", 7946)


class Pair:
    """An observer, and a member with genuine keys that says whatever a test wants."""

    def __init__(self) -> None:
        self.random = Random(0)
        now_s = int(time.time())
        known = []
        for name in (OWN, PEER):
            seed = name.encode().ljust(32, b".")
            keys = product_keys_of(name).from_seed(seed)
            identity = identity_of(name, keys=keys, not_before_s=now_s - DAY_S, not_after_s=now_s + DAY_S)
            known.append(Acquaintances(Keys(seed), encode(identity), encode(TRUST)))
        known[0].meet(known[1].encoded)
        known[1].meet(known[0].encoded)
        self.now_s = 1.0
        self.answers: list[object] = []
        self.boot = bytes(16)
        self.observer = Observer(known[0], own=HERE, seeds=[THERE], draw=self.random.randbytes)
        self.peer = Sessions(known[1], self.boot, draw=self.random.randbytes, send=self._send)
        self.observer.tick(self.now_s)
        self.say(b"")

    def _send(self, _name: str, way: int, packet: bytes) -> None:
        self.observer.hear(packet, THERE if way == DATAGRAM else None, self.now_s)
        while self.observer.outgoing:
            _, way, answer = self.observer.outgoing.popleft()
            if answer[0] == 2 and answer[1] != 1:
                heard = self.peer.hear(answer, way, self.now_s)
                self.answers += unpack(heard[2])[1][1] if heard and heard[2][1] == 1 else []

    def say(self, payload: bytes) -> None:
        self.now_s += 0.01
        self.peer.say(OWN, payload, kind=self.random.choice((DATAGRAM, FRAME)), now_s=self.now_s)


@pytest.fixture
def pair() -> Pair:
    return Pair()


def mutated(random: Random, data: bytes) -> bytes:
    changed = bytearray(data)
    for _ in range(random.randint(1, 3)):
        at = random.randrange(len(changed) + 1)
        changed[at : at + random.randint(0, 2)] = random.randbytes(random.randint(0, 2))
    return bytes(changed)


def test_garbage_of_strangers_is_refused(pair: Pair) -> None:
    _, packets = parse(PAGE.read_text())
    for _ in range(2_000):
        packet = mutated(pair.random, pair.random.choice(packets).data)
        pair.now_s += 0.01
        pair.observer.hear(packet, pair.random.choice((THERE, None)), pair.now_s)
    assert pair.observer.refused.total() > 1_500
    assert len(pair.observer.refused) < 50
    assert not list(pair.observer.members)


def test_garbage_of_a_member_is_refused_and_it_is_answered_afterwards(pair: Pair) -> None:
    ping = [1, [pair.boot, [[1, 7]], []]]
    values = [0, -1, 1 << 63, True, None, 1.5, "", "a\x1b", b"", bytes(8), bytes(16), [], [[]], {}, {"a": 1}]
    messages = [
        *(
            [1, [pair.boot, [[kind, *pair.random.choices(values, k=count)]], []]]
            for kind in range(25)
            for count in range(4)
        ),
        *([kind, *pair.random.choices(values, k=2)] for kind in range(70) for _ in range(3)),
        *([1, [pair.boot, [], [["x", *pair.random.choices(values, k=11)]]]] for _ in range(300)),
    ]
    for message in messages:
        pair.say(pack(message))
        pair.say(mutated(pair.random, pack(message)))
    refused = pair.observer.refused.total()
    assert refused > 500
    pair.now_s += 5
    pair.say(pack(ping))
    assert [2, 7] in pair.answers
    assert pair.observer.refused.total() == refused
