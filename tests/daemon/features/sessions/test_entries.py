"""Which end counts when several gateways' entries are combined."""

from functools import reduce
from ipaddress import IPv4Address
from itertools import permutations

import pytest

from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.session_facts import Login
from gossipsa.daemon.features.sessions.entries import LEGS_MAX, End, Entry, Leg, merge
from gossipsa.daemon.features.sessions.messages import Standing
from gossipsa.daemon.features.sessions.search import describe
from gossipsa.identifiers import Epoch
from gossipsa.ipsec.security_association import Identity

LOGIN = Login(Identity(3, b"carol@example.org"), None, "staff", (IPv4Address("10.99.0.7"),))
REMOTE = IPv4Address("203.0.113.1")
A1, B2, A1_AGAIN = Epoch(1, b"a" * 16), Epoch(2, b"b" * 16), Epoch(1, b"A" * 16)


def served(epoch, at_s, *, remote=REMOTE, sequence=1, client=bytes(16), login=LOGIN):
    leg = Leg(epoch, sequence, at_s * 1_000, epoch.boot[:1].decode().lower(), remote)
    return Entry(client, login, (leg,), seen_ms=at_s * 1_000)


def ended(epoch, at_s, reason, *, is_own=True, is_prompt=True, client=bytes(16)):
    return Entry(client, ends=(End(epoch, reason, at_s * 1_000, is_prompt, is_own),))


def given_up(at_s):
    return ended(A1, at_s, EndReason.NOT_TAKEN_OVER, is_own=False, is_prompt=False)


CASES = {
    "nobody saw the end": ([], ("unknown", None)),
    "the owner's time counts": (
        [ended(A1, 20, EndReason.CLIENT), ended(A1, 25, EndReason.CLIENT, is_own=False)],
        ("client", 20),
    ),
    "a standby heard late": (
        [ended(A1, 90, EndReason.CLIENT, is_own=False, is_prompt=False)],
        ("client", None),
    ),
    "a former owner's timeout ends nothing": (
        [served(B2, 20), ended(A1, 90, EndReason.TIMEOUT)],
        ("unknown", None),
    ),
    "the new owner's end counts": (
        [served(B2, 20), ended(B2, 30, EndReason.CLIENT), ended(A1, 90, EndReason.TIMEOUT)],
        ("client", 30),
    ),
    "the new owner's clock is behind": ([served(B2, 2), ended(B2, 3, EndReason.CLIENT)], ("client", 3)),
    "the epoch counts from 1 again": (
        [served(B2, 20), served(A1_AGAIN, 30), ended(A1_AGAIN, 40, EndReason.CLIENT)],
        ("client", 40),
    ),
    "lost": ([given_up(600)], ("not-taken-over", None)),
    "given up, but only cut off": ([given_up(600), served(A1, 700)], ("unknown", None)),
}


@pytest.mark.parametrize(("entries", "expected"), CASES.values(), ids=CASES)
def test_end_is_the_same_in_any_order(entries, expected):
    for order in permutations([served(A1, 10), *entries]):
        session = describe(reduce(merge, order), Standing.NOTHING)
        assert (session.reason, session.end) == expected


def test_only_a_record_makes_a_session_current():
    entry = merge(served(A1, 10), given_up(600))
    assert [describe(entry, each).state for each in Standing] == ["ended", "waiting", "current"]


def test_clocks_that_differ_add_no_leg():
    legs = [(A1, 10, REMOTE, 1), (A1, 11, REMOTE + 1, 5), (B2, 100, REMOTE + 1, 1)]
    seen = [
        served(epoch, at_s + ahead, remote=it, sequence=n) for ahead in (0, 30) for epoch, at_s, it, n in legs
    ]
    assert [each.time_ms for each in reduce(merge, seen).legs] == [10_000, 11_000, 100_000]


def test_client_that_roams_all_day_keeps_its_rare_addresses():
    remotes = [REMOTE + (9 if index == 3 else index % 2) for index in range(200)]
    entry = reduce(merge, (served(A1, n, remote=each, sequence=n) for n, each in enumerate(remotes)))
    assert len(entry.legs) <= LEGS_MAX
    assert {each.remote for each in entry.legs} == set(remotes)
    assert (entry.legs[0].time_ms, entry.legs[-1].time_ms) == (0, 199_000)
