from ipaddress import IPv4Address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossipsa.backends.steering.rules import Steering
from gossipsa.daemon.features.steering.agreement import Vote, why_overruled

ADDRESSES = tuple(IPv4Address(f"192.0.2.10{each}") for each in (1, 2, 3))
RIGHT, TYPO = (Vote(Steering(IPv4Address(each), ADDRESSES)) for each in ("203.0.113.1", "203.0.113.11"))
USED, NONE = RIGHT._replace(has_logins=True), Vote(None)
FEWER = Vote(RIGHT.steering._replace(addresses=ADDRESSES[:2]))


def overruled(votes):
    named = dict(zip("abcd", votes, strict=False))
    return "".join(
        name
        for name, own in named.items()
        if why_overruled(own, {k: v for k, v in named.items() if k != name})
    )


@pytest.mark.parametrize(
    ("votes", "expected"),
    [
        ((TYPO,), ""),
        ((USED, RIGHT, RIGHT), ""),
        ((RIGHT, TYPO, RIGHT), "b"),
        ((USED, TYPO), "b"),
        ((USED, NONE, NONE), "bc"),
        ((RIGHT, NONE, NONE), "a"),
        ((RIGHT, NONE), "ab"),
        ((USED, FEWER, FEWER), "a"),
    ],
)
def test_logins_count_first_and_then_the_majority(votes, expected):
    assert overruled(votes) == expected


@given(st.lists(st.sampled_from((RIGHT, TYPO, USED, NONE, FEWER)), min_size=1, max_size=4))
def test_gateways_that_are_not_overruled_agree(votes):
    losers = overruled(votes)
    assert len({vote.steering for name, vote in zip("abcd", votes, strict=False) if name not in losers}) <= 1
