from random import Random

import pytest

from gossipsa.core.model.ticket_datagrams import mark_of
from gossipsa.core.tickets.given_keys import KEY_LIFE_NS, KEY_RENEWAL_NS, GivenKeys
from gossipsa.identifiers import BootId, GatewayInstance, GatewayName
from gossipsa.wire.authority import revoke
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import SERIAL_BYTES
from gossipsa.wire.keyring import Keyring
from tests.authorities import AUTHORITY, NOW_S, TRUST, identity_of, keys_of

OWNER = GatewayName("b")
HOLDER = GatewayInstance(OWNER, BootId(b"b" * 16))


@pytest.fixture
def keyring() -> Keyring:
    made = Keyring(keys=keys_of("a"), identity=identity_of("a"), trust=TRUST, unix_s=NOW_S)
    made.admit(OWNER, encode(identity_of("b")))
    return made


@pytest.fixture
def given(keyring: Keyring) -> GivenKeys:
    return GivenKeys(keyring=keyring, entropy=Random(1).randbytes)


def test_key_is_found_by_its_name_and_says_who_has_it(given: GivenKeys) -> None:
    key = given.give(HOLDER, now_ns=0)
    assert key is not None
    assert given.find(key.name) == (HOLDER, key.secret)
    assert given.find(b"none") is None
    assert given.owner_of(mark_of(OWNER)) == OWNER


def test_who_asks_twice_gets_one_key(given: GivenKeys) -> None:
    assert given.give(HOLDER, now_ns=0) == given.give(HOLDER, now_ns=1)
    restarted = GatewayInstance(OWNER, BootId(b"c" * 16))
    assert given.give(HOLDER, now_ns=1) != given.give(restarted, now_ns=1)


def test_old_keys_are_forgotten(given: GivenKeys) -> None:
    old = given.give(HOLDER, now_ns=0)
    new = given.give(HOLDER, now_ns=KEY_RENEWAL_NS)
    assert old is not None
    assert new is not None
    given.forget_old(now_ns=KEY_LIFE_NS)
    assert given.find(old.name) is None
    assert given.find(new.name) is not None
    given.forget_old(now_ns=KEY_LIFE_NS + KEY_RENEWAL_NS)
    assert (len(given), given.owners()) == (0, ())


def test_gateway_that_asks_for_ever_has_few_keys(given: GivenKeys) -> None:
    for number in range(100):
        given.give(GatewayInstance(OWNER, BootId(number.to_bytes(16, "big"))), now_ns=number)
    assert len(given) <= 8


def test_nothing_counts_of_a_gateway_that_was_revoked(keyring: Keyring, given: GivenKeys) -> None:
    key = given.give(HOLDER, now_ns=0)
    assert key is not None
    keyring.follow(revoke(TRUST, AUTHORITY, serials=(identity_of("b").serial,), now_s=NOW_S))
    keyring.drop_refused()
    assert given.find(key.name) is None
    assert given.give(HOLDER, now_ns=1) is None


def test_nothing_counts_of_one_that_has_new_keys(keyring: Keyring, given: GivenKeys) -> None:
    key = given.give(HOLDER, now_ns=0)
    assert key is not None
    keyring.admit(OWNER, encode(identity_of("b", serial=bytes(SERIAL_BYTES), not_before_s=NOW_S - 1)))
    assert given.find(key.name) is not None
    keyring.admit(OWNER, encode(identity_of("b", keys=keys_of("b, new"), not_before_s=NOW_S)))
    assert given.find(key.name) is None


def test_gateway_that_was_revoked_itself_opens_nothing(keyring: Keyring, given: GivenKeys) -> None:
    key = given.give(HOLDER, now_ns=0)
    assert key is not None
    keyring.follow(revoke(TRUST, AUTHORITY, serials=(identity_of("a").serial,), now_s=NOW_S))
    assert given.find(key.name) is None
    assert given.owner_of(mark_of(OWNER)) is None
