"""Ledgers that share lanes never choose overlapping ranges, even if they know no ceiling."""

from random import Random

import pytest

from gossipsa.core.replication.lane_ledger import LaneLedger
from gossipsa.identifiers import BootId, ClientId, GatewayInstance, GatewayName
from gossipsa.ipsec.lanes import LANE_COUNT, LANE_PACKETS, SHARED_FIRST
from tests.core.unobserved import UNOBSERVED

KEY = (ClientId(bytes(16)), 1, GatewayInstance(GatewayName("a"), BootId(bytes(16))))


def sharing() -> LaneLedger:
    ledger = LaneLedger(UNOBSERVED)
    ledger.keeps_spares = True
    return ledger


@pytest.mark.parametrize("seed", range(10))
def test_no_block_is_used_twice(seed: int) -> None:
    random = Random(seed)
    ledgers = [sharing() for _ in range(3)]
    ledgers[0].create(KEY)
    used: list[int] = []
    for _ in range(100):
        giver, receiver = random.sample(ledgers, 2)
        numbers = giver.choose(KEY, above=0) if random.random() < 0.6 else None
        lanes = giver.share(KEY, random.randrange(LANE_COUNT))
        receiver.receive(KEY, lanes, floor=giver.book(KEY).floor_for_others)
        if numbers is not None:
            used += range(numbers.first, numbers.last, LANE_PACKETS)
            if random.random() < 0.5:
                giver.spend(KEY, numbers)
            else:
                giver.set_aside(KEY, ())
    assert len(used) == len(set(used)) > LANE_COUNT
    assert sum(each.book(KEY).lanes.bit_count() for each in ledgers) == LANE_COUNT


def test_lanes_that_outlast_their_record_keep_its_ceiling_and_are_not_granted() -> None:
    ledger, ceiling = sharing(), SHARED_FIRST + LANE_PACKETS - 1
    ledger.accept(KEY, 0xFF, ceiling=ceiling)
    ledger.set_aside(KEY, ())
    assert ledger.give(KEY, in_use=None) == 0
    assert ledger.choose(KEY, above=0).first == ceiling + 1


def test_repeated_grant_does_not_restore_shared_lanes() -> None:
    ledger = sharing()
    ledger.accept(KEY, 0xFF)
    assert ledger.share(KEY, 4) == 0xF0
    ledger.accept(KEY, 0xFF)
    assert ledger.book(KEY).lanes == 0x0F
