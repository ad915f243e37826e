"""Lanes and numbers that a ledger has given up never come back, and those in use are never given away."""

import pytest

from gossipsa.core.replication.lane_ledger import LaneLedger
from gossipsa.ipsec.lanes import ALL_LANES, LANE_PACKETS, ROUND_PACKETS, SHARED_FIRST, lanes_of
from tests.core.replication.test_lane_ledger import KEY, sharing
from tests.core.unobserved import UNOBSERVED


@pytest.mark.parametrize("is_retired", [False, True])
def test_key_that_is_reported_again_does_not_regain_its_lanes(is_retired):
    ledger = sharing()
    ledger.create(KEY)
    given = ledger.give(KEY, in_use=None)
    if is_retired:
        ledger.keep_unused(KEY)
    ledger.create(KEY)
    assert ledger.book(KEY).lanes == ALL_LANES ^ given != ALL_LANES


@pytest.mark.parametrize("is_retired", [False, True])
def test_burnt_lanes_are_not_accepted_again(is_retired):
    ledger = sharing()
    ledger.accept(KEY, 0xFF)
    if is_retired:
        ledger.keep_unused(KEY)
    ledger.burn(KEY)
    ledger.accept(KEY, 0xFF)
    assert ledger.choose(KEY, above=0) is None


def test_grant_leaves_out_the_lanes_in_use():
    ledger = sharing()
    ledger.accept(KEY, 0xFF)
    in_use = ledger.choose(KEY, above=SHARED_FIRST + 6 * LANE_PACKETS - 1)
    assert (lanes_of(in_use), ledger.give(KEY, in_use=in_use)) == (0xC0, 0x30)


def test_range_leaves_lanes_for_the_replicas():
    ledger = sharing()
    ledger.accept(KEY, 0x0F)
    assert ledger.give(KEY, in_use=ledger.choose(KEY, above=0))


def test_share_lies_above_the_highest_range_even_if_a_lower_one_was_chosen_later():
    ledger = sharing()
    ledger.create(KEY)
    high = ledger.choose(KEY, above=SHARED_FIRST + ROUND_PACKETS)
    ledger.choose(KEY, above=0)
    assert ledger.book(KEY).floor_for_others == high.last


def test_messages_without_new_lanes_cost_no_numbers():
    ledger = sharing()
    ledger.accept(KEY, 0xFF)
    ledger.accept(KEY, 0xFF, ceiling=SHARED_FIRST + ROUND_PACKETS)
    ledger.receive(KEY, 0, floor=SHARED_FIRST + ROUND_PACKETS)
    assert ledger.choose(KEY, above=0).first == SHARED_FIRST


def test_without_sharing_used_lanes_are_gone():
    ledger = LaneLedger(UNOBSERVED)
    ledger.accept(KEY, 0xFF)
    ledger.spend(KEY, ledger.choose(KEY, above=0))
    assert ledger.book(KEY).lanes == 0xF0
    ledger.set_aside(KEY, ())
    assert not ledger.book(KEY).lanes
