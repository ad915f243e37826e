"""A share of lanes is accepted at most once, and only by the instance that it names."""

import pytest

from gossipsa.core.model.replication_messages import LaneShare, ShareLanes
from tests.core.failover.one_gateway import CLIENT, ME, NOW, OWNER, STATE, OneGateway, record_of

KEY = CLIENT, STATE.children[0].outbound_spi, OWNER
LANE = 1 << 20


def share(number, to=ME.boot):
    return ShareLanes(to, number, (LaneShare(*KEY, given=LANE, kept=0, floor=0, wants_answer=False),))


def accepts(gateway, message):
    """Tell whether the lane has arrived. The gateway then passes all its lanes on."""
    gateway.lane_sharing.hear(OWNER, message, now_ns=NOW)
    return bool(gateway.ledger.share(KEY, 64) & LANE)


@pytest.mark.parametrize(("number", "is_new"), [(4, False), (5, False), (6, True)])
def test_lane_that_was_passed_on_returns_only_with_a_newer_share(number, is_new):
    gateway = OneGateway()
    gateway.keep(record_of())
    assert accepts(gateway, share(5))
    assert accepts(gateway, share(number)) == is_new


def test_share_for_an_earlier_instance_is_ignored():
    gateway = OneGateway()
    gateway.keep(record_of())
    assert not accepts(gateway, share(1, to=bytes(16)))
