"""Each rule for the addresses that charon may lease. The pool has 100 addresses, so the reserve is 10."""

from functools import partial

import pytest

from gossipsa.daemon.features.leases.allotment import reserve_of
from gossipsa.daemon.features.leases.ledger import WINDOW, Ledger, Range, below, between
from gossipsa.daemon.features.leases.plan import Plan, Take
from gossipsa.daemon.features.leases.share import Share
from tests.daemon.features.leases.one_host import POOL, user


def plan(peers=None, *, size=100, is_holder=True, is_sole=False, used=0, lately=0, online=None, **ledger):
    """The plan of the gateway m. Among equals, a is its senior, and z its junior."""
    ledger = Ledger(Range(POOL.first, size), **{"allotted": between(ledger.get("top", 0), size), **ledger})
    return Plan(
        "m",
        ledger,
        peers or {},
        is_holder=is_holder,
        is_sole_holder=is_sole,
        used=used,
        lately=lately,
        online=online,
    )


def peer(**share):
    return Share(**{"top": 0, "allotted": 0, **share})


def absent(**share):
    return peer(is_current=False, **share)


LARGE, HOLDER = 20_000, {"z": peer(is_holder=True)}


@pytest.mark.parametrize(
    ("situation", "passed"),
    [
        pytest.param({}, 0, id="alone"),
        pytest.param({"used": 1}, 1, id="copy"),
        pytest.param({"used": 1 << 60}, 61, id="distant copy"),
        pytest.param({"used": 1 << 90}, 100, id="no room for a run"),
        pytest.param({"used": 1 << 9_000, "size": LARGE}, 0, id="too distant"),
        pytest.param({"used": 1 << 9_000, "size": LARGE, "top": 8_990}, 11, id="no longer distant"),
        pytest.param({"used": 1 << WINDOW - 1, "size": 2 * WINDOW, "top": WINDOW - 5}, 5, id="managed part"),
        pytest.param({"peers": {"z": Share(served=1)}}, 1, id="client elsewhere"),
        pytest.param({"peers": {"z": Share(fixed=1, is_current=False)}}, 1, id="ha pool"),
        pytest.param({"peers": {"z": absent(claimed=1)}}, 1, id="claim"),
        pytest.param({"allotted": 0}, 0, id="waiting for consent"),
        pytest.param({"peers": HOLDER, "allotted": below(50)}, 100, id="blocks too small for the margin"),
        pytest.param(
            {"peers": HOLDER, "size": LARGE, "allotted": below(257) | between(999, 1999)}, 0, id="margin"
        ),
        pytest.param(
            {"peers": HOLDER, "size": LARGE, "allotted": below(256) | between(999, 1999)}, 999, id="skip"
        ),
        pytest.param({"peers": HOLDER, "is_holder": False, "allotted": 0}, 20, id="standby"),
        pytest.param({"peers": HOLDER, "is_holder": False}, 20, id="standby with its new reserve"),
        pytest.param(
            {"peers": HOLDER, "is_holder": False, "allotted": below(10)}, 0, id="standby without it"
        ),
    ],
)
def test_unused_addresses_begin_in_this_gateways_share(situation, passed):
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
    peers = {name: peer(claimed=1, is_holder=True, is_current=is_current)}
    assert bool(plan(peers, size=LARGE, top=30, given=1).protect()) == yields


@pytest.mark.parametrize(("name", "kept"), [("a", 0), ("z", 1)])
def test_address_that_is_allotted_twice_goes_to_the_senior(name, kept):
    assert plan({name: peer(allotted=1, is_holder=True)}).allotment.own & 1 == kept


def test_holder_gives_up_what_is_asked_for_except_its_margin():
    assert plan({"z": peer(intent=below(20))}).allotment.own == below(6) | between(20, 100)
    assert plan({"z": peer(intent=below(20), is_late=True)}).allotment.own == below(100)


@pytest.mark.parametrize(
    ("standby", "is_taken"), [({}, True), ({"served": 1 << 99}, False), ({"is_late": True}, False)]
)
def test_sole_holder_outruns_only_an_idle_standby_that_answers(standby, is_taken):
    peers = {"z": peer(top=5, allotted=between(5, 15), **standby)}
    assert bool(plan(peers, is_sole=True, allotted=below(5)).allotment.own & between(5, 15)) == is_taken


@pytest.mark.parametrize("is_holder", [False, True])
@pytest.mark.parametrize(
    "other",
    [{"intent": below(LARGE), "is_holder": True}, {"intent": below(LARGE)}, {"allotted": below(LARGE)}],
)
def test_large_pool_is_not_taken_because_another_gateway_wants_all_of_it(is_holder, other):
    step = plan({"a": peer(**other)}, size=LARGE, is_holder=is_holder, allotted=0).protect()
    assert step is None or step.number < 1_000


def test_holders_ask_for_their_own_blocks():
    asked = [
        plan({name: peer(is_holder=True)}, size=LARGE, allotted=0).allotment.to_ask_for() & below(3072)
        for name in "za"
    ]
    assert asked == [below(768) | between(1536, 2304), between(768, 1536) | between(2304, 3072)]


@pytest.mark.parametrize(
    ("own", "borrows"), [(below(100), True), (below(100) | between(5_000, 5_400), False)]
)
def test_unused_addresses_of_a_failed_holder_are_borrowed_only_after_the_own(own, borrows):
    peers = {"z": absent(top=1_000, is_holder=True, allotted=below(LARGE) & ~own)}
    asked = plan(peers, size=LARGE, is_sole=True, allotted=own).allotment.to_ask_for()
    assert (bool(asked), asked & between(1_000, 1_128)) == (borrows, 0)


def test_gate_closes_half_a_reserve_before_the_end_of_the_share():
    assert [plan(allotted=below(count)).is_at_limit for count in (5, 6)] == [True, False]
    assert not plan(top=98).is_at_limit


ALL_HELD = {"top": 100, "held": below(100)}


@pytest.mark.parametrize(
    "situation",
    [
        {"used": 1},
        {"lately": 1},
        *(
            {"peers": {"z": peer(**{field: 1})}}
            for field in ("served", "blocked", "claimed", "fixed", "allotted")
        ),
        {"peers": {"z": absent(allotted=1)}},
        {"peers": {"z": absent(claimed=1)}},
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


def test_claims_of_an_absent_gateway_are_only_the_holders_last_resort():
    peers = {"z": absent(top=100, claimed=below(100), served=between(95, 100))}
    assert plan(peers, **ALL_HELD).to_claim() == between(75, 95)
    assert plan(peers, used=below(88), **ALL_HELD).to_claim() == between(88, 95)
    assert plan(peers, used=below(95), **ALL_HELD).to_claim() == between(96, 100)
    assert not plan(peers, used=below(99), online=99, **ALL_HELD).to_claim()
    assert not plan(peers, online=94, **ALL_HELD).to_claim()
    assert not plan(peers, is_holder=False, **ALL_HELD).to_claim()
    assert not plan(peers, allotted=1, **ALL_HELD).to_claim()


def test_only_a_holder_with_room_in_the_pool_is_starved():
    situations = ({}, {"is_holder": False}, {"used": below(100)}, {"online": 99})
    assert [plan(**ALL_HELD, **each).is_starved for each in situations] == [True, False, False, False]


@pytest.mark.parametrize(
    ("other", "situation", "step"),
    [
        (Share(top=100, wants=4), {}, Take(4)),
        (Share(top=100, wants=40), {}, Take(10)),
        (Share(top=100, wants=4), {"is_holder": False}, Take(90)),
        (Share(top=100, wants=4), {"online": 10}, None),
        (Share(top=100, wants=4), {"top": 1, "held": 1}, None),
        (Share(top=100, wants=4), {"size": 10_000}, None),
        (Share(top=0, wants=4), {}, None),
        (Share(wants=4), {}, None),
        (absent(top=100, wants=4), {}, None),
        (Share(top=100, wants=4, is_late=True), {}, None),
    ],
)
def test_surplus_goes_to_a_gateway_that_can_use_it(other, situation, step):
    assert plan({"z": other}, **situation).surrender() == step


def test_pool_that_is_used_beyond_its_managed_part_needs_no_step():
    assert plan({"a": Share(top=WINDOW, is_holder=True)}, size=2 * WINDOW, top=WINDOW + 1).protect() is None
