"""Each rule for the addresses that charon may lease. The pool has 100 addresses, so the reserve is 10."""

from functools import partial

import pytest

from gossipsa.daemon._features.leases.ledger import WINDOW, Ledger, Range, below, between
from gossipsa.daemon._features.leases.plan import Plan, Share, Take, reserve_of
from tests.daemon.features.leases.one_host import POOL, user


def plan(peers=None, *, size=100, is_holder=True, used=0, lately=0, online=None, **ledger):
    """The plan of the gateway m. Among equals, a is its senior, and z its junior."""
    ledger = Ledger(Range(POOL.first, size), **ledger)
    return Plan("m", ledger, peers or {}, is_holder=is_holder, used=used, lately=lately, online=online)


def silent(**share):
    return Share(is_current=False, **share)


@pytest.mark.parametrize(
    ("situation", "passed"),
    [
        pytest.param({}, 0, id="alone"),
        pytest.param({"used": 1}, 11, id="copy"),
        pytest.param({"used": 1 << 60}, 71, id="distant copy"),
        pytest.param({"used": 1 << 80}, 100, id="no room for a gap"),
        pytest.param({"used": 1 << 9_000, "size": 20_000}, 0, id="too distant"),
        pytest.param({"used": 1 << 9_000, "size": 20_000, "top": 8_990}, 139, id="no longer distant"),
        pytest.param({"used": 1 << WINDOW - 1, "size": 2 * WINDOW, "top": WINDOW - 5}, 5, id="managed part"),
        pytest.param({"used": 1 << WINDOW - 1, "size": WINDOW + 9, "top": WINDOW - 5}, 5, id="its end"),
        pytest.param({"peers": {"z": Share(served=1)}}, 11, id="client elsewhere"),
        pytest.param({"peers": {"z": silent(served=1)}}, 0, id="outdated list of clients"),
        pytest.param({"peers": {"z": silent(fixed=1)}}, 11, id="ha pool"),
        pytest.param({"peers": {"z": silent(claimed=1)}}, 11, id="claim"),
        pytest.param({"peers": {"a": Share(top=0, is_holder=True)}}, 60, id="senior"),
        pytest.param({"peers": {"z": Share(top=0, is_holder=True)}}, 0, id="junior"),
        pytest.param({"peers": {"a": Share(top=0)}}, 0, id="standby"),
        pytest.param({"peers": dict.fromkeys("yz", silent(claimed=1 << 60, is_holder=True))}, 0, id="lag"),
        pytest.param({"peers": {"z": Share(top=0, is_holder=True)}, "is_holder": False}, 20, id="holder"),
        pytest.param({"peers": {"z": silent(top=0)}}, 20, id="silent junior"),
        pytest.param({"peers": {"z": Share(top=15)}, "used": 1}, 35, id="junior in the way"),
    ],
)
def test_unused_addresses_begin_clear_of_other_gateways(situation, passed):
    assert plan(**situation).protect() == (Take(passed) if passed else None)


@pytest.mark.parametrize(
    ("situation", "step"),
    [
        ({"given": 0b111}, Take(3)),
        ({"lessees": {0: user(1)}}, Take(1, user(1))),
        ({"lessees": {0: user(1)}, "online": 95}, Take(6)),
        ({"lessees": {0: user(1)}, "online": 9_995, "size": 10_000}, Take(1, user(1))),
        ({}, Take(101)),
        ({"online": 120}, Take(1)),
        ({"size": 10_000}, None),
    ],
)
def test_offline_lease_of_a_used_address_is_taken_in_the_cheapest_way(situation, step):
    exposed = plan(used=1, top=30, **situation)
    assert (exposed.is_exposed, exposed.protect()) == (True, step)


@pytest.mark.parametrize("online", [{"held": 1}, {"leased": 1}, {"stuck": 1}, {"parked": {0: user(1)}}])
def test_online_lease_is_safe(online):
    safe = plan(used=1, top=30, **online)
    assert (safe.is_exposed, safe.protect(), safe.free) == (False, None, 99)


def test_used_address_is_exposed_when_a_few_logins_would_reach_it():
    assert [plan(used=1 << offset).is_exposed for offset in (5, 6)] == [True, False]


@pytest.mark.parametrize(
    ("name", "is_current", "yields"), [("a", True, True), ("a", False, False), ("z", True, False)]
)
def test_address_that_two_gateways_claim_goes_to_the_live_senior(name, is_current, yields):
    peers = {name: Share(claimed=1, is_holder=True, is_current=is_current)}
    assert bool(plan(peers, top=30, given=1).protect()) == yields


ALL_HELD = {"top": 100, "held": below(100)}


@pytest.mark.parametrize(
    "situation",
    [
        {"used": 1},
        {"lately": 1},
        *({"peers": {"z": Share(**{field: 1})}} for field in ("served", "blocked", "claimed", "fixed")),
        {"peers": {"z": Share(top=0)}},
        {"peers": {"z": silent(top=0)}},
        {"peers": {"z": silent(claimed=1)}},
    ],
)
def test_address_that_may_be_in_use_is_not_released(situation):
    claimed = plan(**ALL_HELD, **situation).to_claim()
    assert claimed
    assert not claimed & 1


def test_holder_and_standby_claim_their_shares_from_opposite_ends():
    assert plan({"z": Share(top=100)}, **ALL_HELD).to_claim() == below(90)
    standby = partial(plan, {"z": Share(top=100, is_holder=True)}, is_holder=False, **ALL_HELD)
    assert standby().to_claim() == between(90, 100)
    assert standby(used=below(80)).to_claim() == between(95, 100)
    assert not standby(online=92).to_claim()


def test_large_pool_is_claimed_in_portions():
    assert [plan(size=2_000, online=2_000 - free).shortage for free in (0, 200)] == [512, 0]
    assert [reserve_of(size) for size in (5, 100, 2_000)] == [2, 10, 128]


def test_claims_of_a_silent_gateway_are_only_the_holders_last_resort():
    peers = {"z": silent(top=100, claimed=below(100), served=between(95, 100))}
    assert plan(peers, **ALL_HELD).to_claim() == between(75, 95)
    assert plan(peers, used=below(88), **ALL_HELD).to_claim() == between(88, 95)
    assert plan(peers, used=below(95), **ALL_HELD).to_claim() == between(96, 100)
    assert not plan(peers, used=below(99), online=99, **ALL_HELD).to_claim()
    assert not plan(peers, online=94, **ALL_HELD).to_claim()
    assert not plan(peers, is_holder=False, **ALL_HELD).to_claim()


def test_only_a_holder_with_room_in_the_pool_is_starved():
    situations = ({}, {"is_holder": False}, {"used": below(100)}, {"online": 99})
    assert [plan(**ALL_HELD, **each).is_starved for each in situations] == [True, False, False, False]


@pytest.mark.parametrize(
    ("peer", "situation", "step"),
    [
        (Share(top=100, wants=4), {}, Take(4)),
        (Share(top=100, wants=40), {}, Take(10)),
        (Share(top=100, wants=4), {"is_holder": False}, Take(90)),
        (Share(top=100, wants=4), {"online": 10}, None),
        (Share(top=100, wants=4), {"top": 1, "held": 1}, None),
        (Share(top=100, wants=4), {"size": 10_000}, None),
        (Share(top=0, wants=4), {}, None),
        (Share(wants=4), {}, None),
        (silent(top=100, wants=4), {}, None),
    ],
)
def test_surplus_goes_to_a_gateway_that_can_use_it(peer, situation, step):
    assert plan({"z": peer}, **situation).surrender() == step


def test_pool_that_is_used_beyond_its_managed_part_needs_no_step():
    assert plan({"a": Share(top=WINDOW, is_holder=True)}, size=2 * WINDOW, top=WINDOW + 1).protect() is None
