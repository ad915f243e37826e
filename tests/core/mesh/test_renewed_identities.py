"""Renewed identities: who takes which, and what passes them on."""

import random

import pytest

from gossipsa.core.mesh.renewed_identities import RenewedIdentities
from gossipsa.core.model.effects import RememberIdentities
from gossipsa.core.model.outbox import Outbox
from gossipsa.identifiers import GatewayName
from gossipsa.wire.authority import revoke
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import MeshIdentity, decode_identity
from gossipsa.wire.keyring import Keyring
from tests.authorities import AUTHORITY, DAY_S, NOW_S, STRANGER, TRUST, identity_of, keys_of
from tests.wire.test_enrolment_key import enrolled, refusal

YEAR_S = 365 * DAY_S
B = GatewayName("b")


class Side:
    """The gateway `a`, which knows `b`."""

    def __init__(self, *, unix_s: int = NOW_S) -> None:
        self.keyring = Keyring(keys=keys_of("a"), identity=identity_of("a"), trust=TRUST, unix_s=unix_s)
        assert self.keyring.admit(B, encode(identity_of("b")))
        self.outbox = Outbox()
        self.renewed = RenewedIdentities(keyring=self.keyring, random=random.Random(1), outbox=self.outbox)

    def hear(self, *identities: MeshIdentity, sender: GatewayName | None = B) -> list[bytes]:
        """Returns what is to be kept from then on."""
        self.outbox.effects.clear()
        self.renewed.take(tuple(map(encode, identities)), sender=sender, now_ns=0)
        kept = [effect for effect in self.outbox.effects if isinstance(effect, RememberIdentities)]
        return list(kept[-1].identities) if kept else []


def later(name: str, **changes: object) -> MeshIdentity:
    return identity_of(name, not_before_s=NOW_S, not_after_s=NOW_S + 2 * YEAR_S, **changes)  # type: ignore[arg-type]


def test_own_identity_is_taken_up_and_others_are_known_by_theirs() -> None:
    side = Side()
    own, other = later("a"), later("b")
    assert side.hear(own, other) == [encode(own), encode(other)]
    assert side.renewed.take_renewed()
    assert not side.renewed.take_renewed()
    assert (side.keyring.own, side.keyring.peer(B).identity) == (own, other)
    assert side.hear(own, other) == [], "it is no news any more"


def test_what_is_no_renewal_changes_nothing() -> None:
    side = Side()
    before = side.keyring.own
    for identity in (
        before,
        identity_of("a", not_before_s=NOW_S - 2 * DAY_S),
        later("a", keys=keys_of("thief")),
        later("a", authority=STRANGER),
        later("a", mesh="elsewhere"),
    ):
        assert side.hear(identity) == []
    assert side.keyring.own == before
    assert not side.renewed.take_renewed()


def test_gateway_that_is_expelled_is_not_remembered() -> None:
    side = Side()
    assert side.hear(later("b")) == [encode(later("b"))]
    assert side.keyring.follow(revoke(TRUST, AUTHORITY, names=("b",), now_s=NOW_S))
    side.keyring.drop_refused()
    assert side.hear(later("a")) == [encode(later("a"))]


def test_one_sender_cannot_have_signatures_checked_without_end() -> None:
    side = Side()
    names = [f"x{number}" for number in range(64)]
    flood = tuple(encode(identity_of(name, not_before_s=NOW_S + 9 * DAY_S)) for name in names)
    for _ in range(100):
        side.renewed.take(flood, sender=B, now_ns=0)
    assert len(side.keyring.take_refused()) <= 64
    assert side.hear(later("a"), sender=B) == [], "it has used up its share"
    assert side.hear(later("a"), sender=None) != []


def test_host_whose_clock_is_behind_learns_the_date() -> None:
    side = Side(unix_s=NOW_S - DAY_S)
    assert side.hear(later("a")) != []
    assert side.keyring.calendar.now_s >= NOW_S


@pytest.mark.parametrize("is_renewal_seen_first", [False, True])
def test_renewal_frees_no_place_of_an_enrolment_key_even_after_a_restart(is_renewal_seen_first: bool) -> None:
    side, restarted = Side(), Side()
    side.hear(*(decode_identity(enrolled(name)) for name in ("vpn-1", "vpn-2")))
    stored = side.hear(later("vpn-1"))
    if is_renewal_seen_first:
        restarted.hear(later("vpn-1"))
    restarted.hear(*map(decode_identity, stored), sender=None)
    for keyring in (side.keyring, restarted.keyring):
        assert keyring.identity_of(GatewayName("vpn-1")) == later("vpn-1")
        assert refusal(keyring, enrolled("vpn-3")) == "enrolment key used up"


def test_own_renewal_frees_no_place() -> None:
    first = decode_identity(enrolled("vpn-1", now_s=NOW_S - 1))
    for at_start, given in ((first, later("vpn-1")), (later("vpn-1"), first)):
        keyring = Keyring(keys=keys_of("vpn-1"), identity=at_start, trust=TRUST, unix_s=NOW_S)
        keyring.renew(given)
        assert refusal(keyring, enrolled("vpn-2")) is None
        assert refusal(keyring, enrolled("vpn-3")) == "enrolment key used up"


def test_own_renewal_stays_stored_after_a_restart() -> None:
    side = Side()
    assert side.keyring.renew(later("a"))
    assert side.hear(later("a"), later("b"), sender=None) == [encode(later("a")), encode(later("b"))]


def test_own_renewal_stays_stored_if_another_gateway_is_heard_first() -> None:
    side = Side()
    assert side.keyring.renew(later("a"))
    side.hear(later("b"))
    assert encode(later("a")) in side.hear(later("a"), later("b"), sender=None)
