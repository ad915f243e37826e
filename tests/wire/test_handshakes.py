"""Handshakes under replays, losses and restarts, and beside other releases."""

import contextlib
from collections.abc import Callable
from random import Random

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from gossipsa.identifiers import GatewayName
from gossipsa.wire.channel import Channel, SealError
from gossipsa.wire.sessions import Outgoing, Sessions
from tests.hostile.rig import Rig
from tests.wire.test_sessions import A, B, deliver, make_sessions

SECOND = 10**9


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


def deliver_all(pair: dict[GatewayName, Sessions], *, first: GatewayName, now_ns: int) -> list[bytes]:
    return carry(
        pair, pair[first].seal(B if first == A else A, b"x", channel=Channel.DATAGRAM, now_ns=now_ns), now_ns
    )


@pytest.mark.parametrize("boots", [(0, 0), (1, 2)], ids=["same boot", "earlier boots"])
def test_recorded_hellos_do_not_keep_two_gateways_apart(boots: tuple[int, int]) -> None:
    """Replayed between a welcome and its confirmation, they put the new session out."""
    b = make_sessions(B)
    recorded = []
    a = make_sessions(A, boot=boots[0])
    for index in range(20):
        if boots[0] != boots[1]:
            a = make_sessions(A, boot=boots[0] + index)
        recorded += [out.data for out in a.seal(B, b"x", channel=Channel.DATAGRAM, now_ns=index * SECOND)]
        a.forget(B)
    if boots[0] != boots[1]:
        a = make_sessions(A, boot=100)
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
    pair = {name: make_sessions(name) for name in (A, B)}
    in_flight: list[Outgoing] = []
    boots, now_ns = 0, 0
    for _ in range(60):
        now_ns += random.randrange(SECOND)
        if random.random() < 0.1:
            boots += 1
            name = random.choice((A, B))
            pair[name] = make_sessions(name, boot=boots)
        name, other = random.choice(((A, B), (B, A)))
        in_flight += pair[name].seal(other, b"x", channel=random.choice(list(Channel)), now_ns=now_ns)
        random.shuffle(in_flight)
        for _ in range(random.randrange(len(in_flight) + 1)):
            message = in_flight[0] if random.random() < 0.1 else in_flight.pop(0)
            if random.random() < 0.3:
                continue
            with contextlib.suppress(SealError):
                in_flight += pair[message.to].open(message.data, now_ns=now_ns)[1]

    for step in range(50):
        now_ns += SECOND // 10
        heard = [
            carry(pair, pair[name].seal(other, b"%d" % step, channel=Channel.DATAGRAM, now_ns=now_ns), now_ns)
            for name, other in ((A, B), (B, A))
        ]
    assert heard == [[b"49"], [b"49"]]


def test_hello_of_the_retired_handshake_is_dropped_without_an_answer_or_an_event() -> None:
    """Version 0.8.0 sends one beside each hello, unless the trust list forbids that."""
    rig = Rig()
    sent, reports = list(rig.sent), rig.reports.copy()
    rig.receive(b"\1\1" + bytes(80))
    assert (list(rig.sent), rig.reports) == (sent, reports)


@pytest.mark.parametrize(("announced", "is_older"), [(0b1101111111, False), (0b1111111, True), (-1, False)])
def test_peer_that_lacks_a_procedure_is_older(
    monkeypatch: pytest.MonkeyPatch, announced: int, is_older: bool
) -> None:
    pair = {name: make_sessions(name) for name in (A, B)}
    assert not pair[A].is_older(B, now_ns=0)
    monkeypatch.setattr("gossipsa.wire.greetings.OWN_CAPABILITIES", announced & 0xFF7F)
    deliver(pair, A, b"x")
    assert pair[A].is_older(B, now_ns=0) == is_older
