"""Sessions between current gateways use ML-KEM, whichever packets the network loses or reorders."""

import contextlib
from itertools import permutations
from random import Random

import pytest

from gossipsa.core.gateway import Gateway
from gossipsa.daemon.doctor.mesh_checks import check_key_exchange
from gossipsa.wire import hybrid as _hybrid
from gossipsa.wire.sessions import Channel, SealError, Sessions
from sim.campaigns.standard import draw_schedule, run_schedule
from sim.faults.schedule import parse_schedule
from tests.hostile.rig import Rig
from tests.wire.test_handshakes import SECOND, carry, deliver_all
from tests.wire.test_sessions import A, B, make_keyring, make_sessions, over_streams


def hybrid(name, boot=0):
    entropy = Random(f"{name}{boot}").randbytes
    return Sessions(keyring=make_keyring(name), boot=bytes([boot]) * 16, entropy=entropy, is_hybrid=True)


def greet(sessions, now_ns=0):
    """Returns the hello and the key share."""
    return sessions.seal(B, b"keys", channel=Channel.STREAM, now_ns=now_ns)


def kinds(pair, now_ns=0):
    return {pair[A].is_hybrid(B, now_ns=now_ns), pair[B].is_hybrid(A, now_ns=now_ns)}


@pytest.fixture
def pair():
    return {A: hybrid(A), B: hybrid(B)}


@pytest.mark.parametrize("arriving", [each for count in (1, 2) for each in permutations(range(2), count)])
def test_nothing_is_sent_without_ml_kem_whichever_packets_arrive(pair, arriving):
    packets = greet(pair[A])
    opened = carry(pair, [packets[each] for each in arriving], passes=lambda data: len(data) <= 1280 - 48)
    assert (opened, kinds(pair)) == (([b"keys"], {True}) if len(arriving) == 2 else ([], {None}))
    assert b"keys" in carry(pair, greet(pair[A], SECOND), SECOND)
    assert kinds(pair, SECOND) == {True}


@pytest.mark.parametrize("first", [A, B])
def test_peer_restarts_without_ml_kem_and_with_it_again(pair, first):
    for boot, peer in enumerate((hybrid(B), make_sessions(B, boot=1), hybrid(B, 2))):
        pair[B], now_ns = peer, boot * 10 * SECOND
        deliver_all(pair, first=first, now_ns=now_ns)
        deliver_all(pair, first=first, now_ns=now_ns + 1)
        assert deliver_all(pair, first=A, now_ns=now_ns + 2) == [b"x"]
        assert kinds(pair, now_ns) == {boot != 1}


def test_tcp_completes_a_handshake_whose_large_datagrams_are_lost(pair):
    assert carry(pair, greet(pair[A]), passes=lambda data: len(data) < 1000) == []
    assert over_streams(pair, greet(pair[A], SECOND), SECOND)[0].payload == b"keys"


def test_welcome_is_repeated_only_for_a_longer_packet(pair):
    hello, share = greet(pair[A])
    pair[B].open(hello.data, now_ns=0)
    _, (welcome,) = pair[B].open(share.data, now_ns=0)
    assert len(welcome.data) < len(share.data)
    assert pair[B].open(hello.data, now_ns=0) == (None, ())
    assert pair[B].open(share.data, now_ns=0) == (None, (welcome,))


def test_damaged_packets_do_not_spoil_the_handshake(pair):
    hello, share = greet(pair[A])

    def deliver(packet):
        data = packet.data
        for at in range(0, len(data), 23):
            for damaged in (data[:at], data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]):
                with contextlib.suppress(SealError):
                    assert pair[packet.to].open(damaged, now_ns=0) == (None, ())
        return pair[packet.to].open(data, now_ns=0)[1]

    deliver(hello)
    assert carry(pair, deliver(*deliver(share))) == [b"keys"]


def test_replayed_hellos_do_not_displace_the_one_that_waits(pair):
    recorded = []
    for _ in range(10):
        recorded.append(greet(pair[A])[0])
        pair[A].forget(B)
    hello, share = greet(pair[A])
    assert carry(pair, [hello, *recorded, share]) == [b"keys"]


def test_key_shares_use_up_the_limit_of_hellos(pair):
    rig, (_, share) = Rig(), greet(pair[A])
    for _ in range(2_048):
        rig.receive(share.data)
    assert not rig.core._introductions.admits_hello(Channel.DATAGRAM, now_ns=rig.now_ns)


def test_library_without_ml_kem_is_not_reported_as_post_quantum(pair, monkeypatch):
    monkeypatch.setattr(_hybrid, "is_available", lambda: False)
    assert (carry(pair, greet(pair[A])), kinds(pair)) == ([b"keys"], {False})


@pytest.mark.parametrize("seed", [100, *(pytest.param(each, marks=pytest.mark.long) for each in range(10))])
def test_random_faults(seed):
    outcome = run_schedule(
        draw_schedule(seed), seed, make_core=lambda **arguments: Gateway(**arguments | {"is_hybrid": True})
    )
    assert outcome.violation is None, outcome.violation


def test_gateway_without_ml_kem_joins_and_doctor_names_it():
    def make_core(**arguments):
        return Gateway(**arguments | {"is_hybrid": arguments["keyring"].name != "g2"})

    outcome = run_schedule(parse_schedule("g3 c2; 500 crash g1 +3000"), 2, make_core=make_core)
    assert outcome.violation is None, outcome.violation
    (finding,) = check_key_exchange(outcome.cluster.statuses()["g1"])
    assert "sessions with g2 are not post-quantum" in finding.cause
