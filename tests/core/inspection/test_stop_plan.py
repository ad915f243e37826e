"""A stop is predicted to be safe only if every client and address has a gateway to go to."""

import pytest
from msgspec.structs import replace

from gossipsa.core.inspection.stop_plan import StopPlan, targets
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.swim.messages import MemberState
from gossipsa.status import AddressStatus, StopCost
from tests.core.failover.one_gateway import ADDRESS, OWNER, REPLICA, SPARE
from tests.core.known_members import KnownMembers


def cost(
    *, standbys=(REPLICA,), copies=(OWNER, REPLICA), obstacle="", reason="", is_unproven=False, sees_all=True
):
    plan = StopPlan({each.gateway for each in standbys}, (), obstacle=obstacle)
    plan.add(ADDRESS, copies, reason=reason, is_unproven=is_unproven)
    return plan.cost(sees_all=sees_all)


def test_client_moves_to_its_first_replica_in_service():
    assert cost() == StopCost(safe=True, moved={REPLICA.gateway: 1})


@pytest.mark.parametrize(
    ("situation", "lost", "at_risk"),
    [
        ({"obstacle": "no hook"}, ["no-drain"], []),
        ({"standbys": ()}, ["no-standby"], []),
        ({"reason": IneligibleReason.IKEV1}, [IneligibleReason.IKEV1], []),
        ({"reason": IneligibleReason.DRILL_FAILED}, [], [IneligibleReason.DRILL_FAILED]),
        ({"copies": (OWNER,)}, [], ["no-copy"]),
        ({"is_unproven": True}, [], ["redirect-unproven"]),
        ({"sees_all": False}, [], []),
    ],
)
def test_any_doubt_about_a_client_makes_a_stop_unsafe(situation, lost, at_risk):
    stop = cost(**situation)
    assert (stop.safe, list(stop.lost), list(stop.at_risk)) == (False, lost, at_risk)


HELD = AddressStatus(address=str(ADDRESS + 1), members=(str(ADDRESS),), state="held", takers=(SPARE.gateway,))


@pytest.mark.parametrize(
    ("fields", "obstacle", "is_safe"),
    [
        ({}, "", True),
        ({}, "no hook", False),
        ({"takers": ()}, "", False),
        ({"takers": (), "state": "taking"}, "", False),
        ({"takers": (), "state": "elsewhere"}, "", True),
        ({"incomplete": {SPARE.gateway: "no such device"}}, "", False),
    ],
)
def test_held_address_needs_a_standby_for_its_whole_group(fields, obstacle, is_safe):
    plan = StopPlan({SPARE.gateway}, [replace(HELD, **fields)], obstacle=obstacle)
    assert plan.cost(sees_all=True).safe == is_safe


def test_client_needs_a_copy_where_its_address_goes():
    plan = StopPlan({REPLICA.gateway, SPARE.gateway}, [HELD], obstacle="")
    for copies in ([REPLICA], [REPLICA, SPARE]):
        plan.add(ADDRESS, copies, reason="", is_unproven=False)
    stop = plan.cost(sees_all=True)
    assert (stop.moved, stop.at_risk) == ({SPARE.gateway: 1}, {"no-copy": 1})


def test_draining_or_suspected_gateway_is_no_target():
    peers = KnownMembers(OWNER, REPLICA, SPARE)
    peers.draining.add(OWNER.gateway)
    peers.states[REPLICA.gateway] = MemberState.SUSPECT
    assert targets(peers) == {SPARE.gateway}
