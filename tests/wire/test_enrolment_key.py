"""The limits of an enrolment key, as the other gateways enforce them against its holder."""

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gossipsa.wire.authority import revoke
from gossipsa.wire.codec import encode
from gossipsa.wire.enrolment_key import decode_enrolment_key, enrol, make_enrolment_key
from gossipsa.wire.identity import IdentityError, decode_identity
from gossipsa.wire.keyring import Keyring
from tests.authorities import AUTHORITY, DAY_S, NOW_S, TRUST, identity_of, keys_of

KEY = make_enrolment_key(
    TRUST,
    AUTHORITY,
    seed=b"E" * 32,
    serial=b"enrolkey",
    names=["vpn-*"],
    gateways_max=2,
    issued_s=NOW_S - 60,
    closes_s=NOW_S + DAY_S,
    not_after_s=NOW_S + 100 * DAY_S,
)


def enrolled(name, *, key=KEY, host=None, now_s=NOW_S):
    return encode(enrol(key, keys_of(host or name), name=name, site="", zone="", now_s=now_s))


def keyring(*, trust=TRUST, now_s=NOW_S):
    return Keyring(keys=keys_of("a"), identity=identity_of("a"), trust=trust, unix_s=now_s)


def refusal(ring, identity, **options):
    """Why the keyring refuses an identity that is introduced to it; None if it admits it."""
    ring.meet(identity, **options)
    return next((each.reason for each in ring.take_refused()), None)


def test_key_survives_encoding_and_hides_its_secret():
    assert decode_enrolment_key(encode(KEY)) == KEY
    assert "EEEE" not in repr(KEY)


def test_only_allowed_names_and_dates_are_admitted():
    assert refusal(keyring(), enrolled("vpn-1")) is None
    assert refusal(keyring(), enrolled("mail")) == "beyond its enrolment key"
    assert refusal(keyring(), enrolled("vpn-1", now_s=NOW_S - 61)) == "beyond its enrolment key"


@pytest.mark.parametrize(
    "change", [{"names": ("*",)}, {"gateways_max": 3}, {"closes_s": NOW_S + 9 * DAY_S}, {"issued_s": NOW_S}]
)
def test_holder_cannot_change_a_limit(change):
    delegation = msgspec.structs.replace(KEY.grant.delegation, **change)
    key = msgspec.structs.replace(KEY, grant=msgspec.structs.replace(KEY.grant, delegation=delegation))
    with pytest.raises(IdentityError, match="not signed"):
        decode_identity(enrolled("vpn-1", key=key))


@pytest.mark.parametrize("change", [{"serial": b"evadeit!"}, {"not_after_s": NOW_S + 999 * DAY_S}])
def test_holder_cannot_choose_serial_or_expiry(change):
    key = msgspec.structs.replace(KEY, grant=msgspec.structs.replace(KEY.grant, **change))
    assert refusal(keyring(), enrolled("vpn-1", key=key)) == "not genuine"


def test_backdated_identity_needs_a_member_to_vouch_for_it():
    ring = keyring(now_s=NOW_S + 2 * DAY_S)
    assert refusal(ring, enrolled("vpn-1")) == "enrolment key expired"
    assert refusal(ring, enrolled("vpn-1"), is_vouched=True) is None
    assert refusal(ring, enrolled("vpn-1")) is None
    assert refusal(ring, enrolled("vpn-1", host="thief", now_s=NOW_S + 1)) == "enrolment key expired"


@settings(max_examples=25)
@given(st.lists(st.tuples(st.sampled_from("1234"), st.booleans()), max_size=8))
def test_the_first_names_get_the_places(arrivals):
    ring = keyring()
    for second, (number, is_vouched) in enumerate(arrivals):
        ring.meet(enrolled(f"vpn-{number}", host=str(second), now_s=NOW_S + second), is_vouched=is_vouched)
    first = list(dict.fromkeys(number for number, _ in arrivals))[:2]
    assert {number for number in "1234" if f"vpn-{number}" in ring} == set(first)


@pytest.mark.parametrize("order", [1, -1])
def test_enrolment_key_never_displaces_an_admitted_gateway(order):
    ring, admitted = keyring(), identity_of("vpn-1")
    for identity in (encode(admitted), enrolled("vpn-1", host="thief"))[::order]:
        ring.meet(identity, is_vouched=True)
    assert ring.identity_of("vpn-1") == admitted


@pytest.mark.parametrize("what", [{"serials": (KEY.grant.serial,)}, {"names": ("vpn-1",)}])
def test_enrolling_again_does_not_evade_a_revocation(what):
    ring = keyring(trust=revoke(TRUST, AUTHORITY, now_s=NOW_S, **what))
    assert refusal(ring, enrolled("vpn-1", now_s=NOW_S + 10), is_vouched=True) == "revoked"


@pytest.mark.parametrize("is_seed", [False, True])
def test_used_up_key_admits_no_other_host_under_an_enrolled_name(is_seed):
    ring = keyring()
    assert refusal(ring, enrolled("vpn-1")) is None
    assert refusal(ring, enrolled("vpn-1", host="rebuilt", now_s=NOW_S + 1)) is None
    assert refusal(ring, enrolled("vpn-2")) is None
    other = enrolled("vpn-2", host="other", now_s=NOW_S + 1)
    assert refusal(ring, other, is_seed=is_seed) == "enrolment key used up"
    assert refusal(ring, enrolled("vpn-2", now_s=NOW_S + 2)) is None
    assert ring.identity_of("vpn-2").not_before_s == NOW_S + 2


@pytest.mark.parametrize("is_seed", [False, True])
def test_revoking_a_gateway_closes_its_key_and_keeps_the_others(is_seed):
    ring = keyring(trust=revoke(TRUST, AUTHORITY, now_s=NOW_S, names=("vpn-1",)))
    assert refusal(ring, enrolled("vpn-9"), is_seed=is_seed) == "enrolment key closed"
    assert refusal(ring, enrolled("vpn-2"), is_vouched=True) is None
    assert refusal(ring, enrolled("vpn-2")) is None
    assert refusal(ring, enrolled("vpn-2", host="vpn-1", now_s=NOW_S + 1)) == "enrolment key closed"


@pytest.mark.parametrize(("name", "now_s"), [("mail", NOW_S), ("vpn-1", NOW_S - 61)])
def test_unrelated_or_earlier_revocation_leaves_a_key_open(name, now_s):
    ring = keyring(trust=revoke(TRUST, AUTHORITY, now_s=now_s, names=(name,)))
    assert refusal(ring, enrolled("vpn-1")) is None


def test_only_a_newcomer_accepts_a_seed_of_a_closed_key():
    trust = revoke(TRUST, AUTHORITY, now_s=NOW_S - 1, names=("vpn-1",))
    identity = msgspec.structs.replace(identity_of("a"), not_before_s=NOW_S)
    ring = Keyring(keys=keys_of("a"), identity=identity, trust=trust, unix_s=NOW_S)
    assert refusal(ring, enrolled("vpn-2"), is_seed=True) is None
    ring.note_established()
    assert refusal(ring, enrolled("vpn-9"), is_seed=True) == "enrolment key closed"


def test_only_a_newcomer_accepts_a_seed_of_an_expired_key():
    ring = keyring(now_s=NOW_S + 2 * DAY_S)
    assert refusal(ring, enrolled("vpn-2"), is_seed=True) is None
    ring.note_established()
    assert refusal(ring, enrolled("vpn-9"), is_seed=True) == "enrolment key expired"
    assert refusal(ring, enrolled("vpn-9"), is_vouched=True) is None
