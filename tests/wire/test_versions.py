"""Releases beside each other: which handshake counts, what is said to whom, and what replays can do."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from random import Random

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from gossipsa.identifiers import GatewayName
from gossipsa.wire import old_handshake
from gossipsa.wire.authority import end_level
from gossipsa.wire.channel import Channel, SealError
from gossipsa.wire.conversation import Session
from gossipsa.wire.handshake import Greeting, Parties, key_hint, pair_context
from gossipsa.wire.key_pair import KeyPair
from gossipsa.wire.levels import LEVEL, OLDEST_LEVEL, NotAtLevelError
from gossipsa.wire.sessions import Outgoing, Sessions
from tests.authorities import AUTHORITY
from tests.vectors import level_1
from tests.wire.test_sessions import A, B, deliver, make_keyring, make_sessions

OLD, BOTH = (1,), (1, 2)
SECOND = 10**9


def said_at(level: int) -> bytes:
    return b"at level %d" % level


def newest_only(level: int) -> bytes:
    if level < 2:
        raise NotAtLevelError("new")
    return b"news"


def carry(
    sessions: dict[GatewayName, Sessions],
    waiting: tuple[Outgoing, ...],
    now_ns: int = 0,
    *,
    passes: Callable[[bytes], bool] = lambda _: True,
) -> list[bytes]:
    """Carries messages until silence, over a way on which only some pass. Returns the payloads."""
    queue, opened = [message for message in waiting if passes(message.data)], []
    while queue:
        message = queue.pop(0)
        try:
            got, more = sessions[message.to].open(message.data, now_ns=now_ns)
        except SealError:
            continue
        queue += [answer for answer in more if passes(answer.data)]
        if got:
            opened.append(got.payload)
    return opened


def test_what_the_released_level_1_said_comes_out_again() -> None:
    recorded = level_1.handshake()
    one, two = KeyPair.from_private(bytes([1]) * 32), KeyPair.from_private(bytes([2]) * 32)
    context = pair_context("mesh", GatewayName("one"), GatewayName("two"))
    hello = old_handshake.make_hello(
        Parties(one, two.public, context),
        Greeting(b"i" * 8, b"b" * 16),
        own_hint=key_hint("mesh", GatewayName("one"), one.public),
        ephemeral_private=bytes([3]) * 32,
    )
    assert hello.data == recorded["hello"]
    heard = old_handshake.open_hello(hello.data, Parties(two, one.public, context))
    welcome, agreed = heard.answer(Greeting(b"r" * 8, b"c" * 16), ephemeral_private=bytes([4]) * 32)
    assert welcome == recorded["welcome"]
    ours = Session(hello.accept(welcome), version=1, own_index=b"i" * 8, now_ns=0)
    theirs = Session(agreed, version=1, own_index=b"r" * 8, now_ns=0, hello=hello.data)
    assert ours.seal(Channel.DATAGRAM, b"payload") == recorded["initiator_datagram"]
    assert theirs.seal(Channel.STREAM, b"payload") == recorded["responder_stream"]
    assert theirs.open(Channel.DATAGRAM, recorded["initiator_datagram"]) == b"payload"


def test_two_of_this_release_speak_in_the_better_version_alone() -> None:
    pair = {name: make_sessions(name, versions=BOTH) for name in (A, B)}
    hellos = pair[A].seal(B, said_at, channel=Channel.DATAGRAM, now_ns=0)
    assert [hello.data[0] for hello in hellos] == [2, 1]
    assert carry(pair, hellos) == [b"at level 2"]
    for name, other in ((A, B), (B, A)):
        assert pair[name].level(other) == 2
        (sealed,) = pair[name].seal(other, said_at, channel=Channel.DATAGRAM, now_ns=1)
        assert sealed.data[0] == 2


@pytest.mark.parametrize("first", [A, B])
def test_an_older_release_is_spoken_to_as_it_speaks(first: GatewayName) -> None:
    pair = {A: make_sessions(A, versions=BOTH), B: make_sessions(B, versions=OLD)}
    other = B if first == A else A
    assert carry(pair, pair[first].seal(other, b"x", channel=Channel.DATAGRAM, now_ns=0)) == [b"x"]
    assert pair[A].level(B) == 1
    assert carry(pair, pair[A].seal(B, said_at, channel=Channel.DATAGRAM, now_ns=1), 1) == [b"at level 1"]
    with pytest.raises(NotAtLevelError):
        pair[A].seal(B, newest_only, channel=Channel.DATAGRAM, now_ns=1)
    assert deliver_all(pair, first=A, now_ns=SECOND) == [b"x"]
    assert deliver_all(pair, first=B, now_ns=SECOND) == [b"x"]


def deliver_all(pair: dict[GatewayName, Sessions], *, first: GatewayName, now_ns: int) -> list[bytes]:
    return carry(
        pair, pair[first].seal(B if first == A else A, b"x", channel=Channel.DATAGRAM, now_ns=now_ns), now_ns
    )


def test_what_waits_for_an_older_release_is_left_out_if_it_cannot_read_it() -> None:
    pair = {A: make_sessions(A, versions=BOTH), B: make_sessions(B, versions=OLD)}
    hellos = pair[A].seal(B, newest_only, channel=Channel.DATAGRAM, now_ns=0)
    pair[A].seal(B, said_at, channel=Channel.DATAGRAM, now_ns=0)
    assert carry(pair, hellos) == [b"at level 1"]
    assert pair[A].queue_drops == 1


def test_a_lost_better_hello_is_made_up_for_soon() -> None:
    pair = {name: make_sessions(name, versions=BOTH) for name in (A, B)}
    hellos = pair[A].seal(B, said_at, channel=Channel.DATAGRAM, now_ns=0)
    assert carry(pair, hellos, passes=lambda data: data[0] == 1) == [b"at level 1"]
    assert pair[A].level(B) == 1
    again = pair[A].seal(B, said_at, channel=Channel.DATAGRAM, now_ns=SECOND)
    assert carry(pair, again, SECOND) == [b"at level 1"]
    assert pair[A].level(B) == pair[B].level(A) == 2


def test_an_older_release_is_not_asked_for_better_again_and_again() -> None:
    pair = {A: make_sessions(A, versions=BOTH), B: make_sessions(B, versions=OLD)}
    better = 0
    for now_s in range(600):
        out = pair[A].seal(B, b"x", channel=Channel.DATAGRAM, now_ns=now_s * SECOND)
        better += sum(message.data[0] == 2 for message in out)
        assert b"x" in carry(pair, out, now_s * SECOND)
        carry(pair, pair[B].seal(A, b"y", channel=Channel.DATAGRAM, now_ns=now_s * SECOND), now_s * SECOND)
    assert better <= 3 + 600 // 120


def test_a_gateway_goes_to_another_release_and_back() -> None:
    pair = {name: make_sessions(name, versions=BOTH) for name in (A, B)}
    deliver(pair, A, b"x")
    for boot, versions, level in ((1, OLD, 1), (2, BOTH, 2), (3, OLD, 1)):
        now_ns = boot * 10 * SECOND
        pair[B] = make_sessions(B, boot=boot, versions=versions)
        assert deliver_all(pair, first=B, now_ns=now_ns) == [b"x"]
        assert pair[A].level(B) == level
        assert deliver_all(pair, first=A, now_ns=now_ns + 1) == [b"x"]


def test_a_restart_that_others_tell_of_makes_the_level_unknown() -> None:
    pair = {A: make_sessions(A, versions=BOTH), B: make_sessions(B, versions=OLD)}
    deliver_all(pair, first=A, now_ns=0)
    assert pair[A].level(B) == 1
    pair[A].supersede_boot(B, pair[A].boot_of(B, now_ns=1))
    pair[B] = make_sessions(B, boot=1, versions=BOTH)
    assert carry(pair, pair[A].seal(B, newest_only, channel=Channel.DATAGRAM, now_ns=SECOND), SECOND) == [
        b"news"
    ]


@pytest.mark.parametrize("boots", [(0, 0), (1, 2)], ids=["same boot", "earlier boots"])
def test_recorded_hellos_do_not_keep_two_gateways_apart(boots: tuple[int, int]) -> None:
    """Replayed between a welcome and its confirmation, they put the new session out."""
    b = make_sessions(B, versions=BOTH)
    recorded = []
    a = make_sessions(A, boot=boots[0], versions=BOTH)
    for index in range(20):
        if boots[0] != boots[1]:
            a = make_sessions(A, boot=boots[0] + index, versions=BOTH)
        recorded += [out.data for out in a.seal(B, b"x", channel=Channel.DATAGRAM, now_ns=index * SECOND)]
        a.forget(B)
    if boots[0] != boots[1]:
        a = make_sessions(A, boot=100, versions=BOTH)
        a._greetings._keyring.calendar.advance(0)
        a._greetings._keyring.calendar.advance(30 * SECOND)
    arrived = []
    for index in range(20):
        now_ns = (30 + index) * SECOND
        b.forget(A)
        a.forget(B)
        hello = a.seal(B, b"%d" % index, channel=Channel.DATAGRAM, now_ns=now_ns)[0]
        _, (welcome,) = b.open(hello.data, now_ns=now_ns)
        for old in recorded:
            with contextlib.suppress(SealError):
                b.open(old, now_ns=now_ns)
        arrived += carry({A: a, B: b}, (welcome,), now_ns)
    assert arrived == [b"%d" % index for index in range(20)]


@pytest.mark.parametrize("said", list(Channel))
def test_a_counter_cannot_stand_for_one_of_the_other_channel(said: Channel) -> None:
    pair = {name: make_sessions(name) for name in (A, B)}
    deliver(pair, A, b"x")
    (sealed,) = pair[A].seal(B, b"once", channel=said, now_ns=1)
    for heard in Channel:
        renamed = bytearray(sealed.data)
        renamed[1], renamed[10] = heard, 0x80
        with pytest.raises(SealError, match="forged"):
            pair[B].open(bytes(renamed), now_ns=1)


@given(seed=st.integers(min_value=0, max_value=1 << 32))
@example(seed=4617)
def test_they_find_each_other_again_whatever_got_lost_and_whoever_was_restarted(seed: int) -> None:
    random = Random(seed)
    releases = {name: random.choice((OLD, BOTH)) for name in (A, B)}
    pair = {name: make_sessions(name, versions=releases[name]) for name in (A, B)}
    under_way: list[Outgoing] = []
    boots, now_ns = 0, 0
    for _ in range(60):
        now_ns += random.randrange(SECOND)
        if random.random() < 0.1:
            boots += 1
            name = random.choice((A, B))
            releases[name] = random.choice((OLD, BOTH))
            pair[name] = make_sessions(name, boot=boots, versions=releases[name])
        name, other = random.choice(((A, B), (B, A)))
        under_way += pair[name].seal(other, b"x", channel=random.choice(list(Channel)), now_ns=now_ns)
        random.shuffle(under_way)
        for _ in range(random.randrange(len(under_way) + 1)):
            message = under_way[0] if random.random() < 0.1 else under_way.pop(0)
            if random.random() < 0.3:
                continue
            with contextlib.suppress(SealError):
                under_way += pair[message.to].open(message.data, now_ns=now_ns)[1]

    # If all the few hellos for a better session were lost, that comes when the session is renewed.
    for pause_ns in (0, 125 * SECOND):
        now_ns += pause_ns
        for step in range(50):
            now_ns += SECOND // 10
            heard = [
                carry(
                    pair,
                    pair[name].seal(other, b"%d" % step, channel=Channel.DATAGRAM, now_ns=now_ns),
                    now_ns,
                )
                for name, other in ((A, B), (B, A))
            ]
        assert heard == [[b"49"], [b"49"]]
    expected = 2 if releases == {A: BOTH, B: BOTH} else 1
    assert {pair[name].level(other) for name, other in ((A, B), (B, A)) if releases[name] == BOTH} <= {
        expected
    }


def test_a_level_that_the_authority_has_ended_is_spoken_no_more() -> None:
    keyring = make_keyring(A)
    pair = {A: make_sessions(A, keyring=keyring, versions=BOTH), B: make_sessions(B, versions=OLD)}
    first = end_level(keyring.trust, AUTHORITY, OLDEST_LEVEL)
    assert first.has_ended(OLDEST_LEVEL)
    assert not first.has_ended(LEVEL)
    assert keyring.follow(first)
    assert [hello.data[0] for hello in pair[A].seal(B, said_at, channel=Channel.DATAGRAM, now_ns=0)] == [2]
    (hello,) = pair[B].seal(A, said_at, channel=Channel.DATAGRAM, now_ns=0)
    with pytest.raises(SealError, match="before the last upgrade"):
        pair[A].open(hello.data, now_ns=0)

    newer = make_sessions(B, versions=BOTH)
    hellos = newer.seal(A, said_at, channel=Channel.DATAGRAM, now_ns=0)
    assert set(carry({**pair, B: newer}, hellos)) == {b"at level 2"}
