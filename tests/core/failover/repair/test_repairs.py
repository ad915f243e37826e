"""Which repair each symptom gets."""

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.repair.symptoms import Evidence, Symptom
from gossipsa.core.failover.state.states import State
from gossipsa.ipsec.lanes import SHARED_END
from tests.core.failover.one_gateway import NOW, state_of
from tests.core.failover.repair.owner import CHILD, Owner

REKEY, REINSTALLATION = "a rekey", "a reinstallation"
WINDOWS_BEHIND_NAT = state_of(extensions=1 << 6, conditions=0b0101)


def repair(owner, symptom, *, is_first=True):
    owner.context.evidence.heard_ns = NOW
    started = owner.unserved_clients._repairs.start(
        owner.context, Evidence(symptom, CHILD), is_first=is_first, now_ns=NOW
    )
    assert bool(started) == bool(owner.outbox.effects or owner.context.state is not State.OURS)
    return started


@pytest.mark.parametrize(
    ("symptom", "first", "second"),
    [
        (Symptom.DROPPED, REKEY, REINSTALLATION),
        (Symptom.DIFFERS, REKEY, REINSTALLATION),
        (Symptom.BELOW_WINDOW, REKEY, REKEY),
        (Symptom.NO_SA, REINSTALLATION, REINSTALLATION),
        *((each, "", "") for each in (Symptom.FILTERED, Symptom.REFUSED, Symptom.DELETED, Symptom.SET_BACK)),
    ],
)
def test_cheapest_repair_that_can_help_comes_first(symptom, first, second):
    assert (repair(Owner(), symptom), repair(Owner(), symptom, is_first=False)) == (first, second)


def test_replay_window_is_not_moved_back_for_a_client_that_refuses_rekeys():
    assert repair(Owner(WINDOWS_BEHIND_NAT), Symptom.DROPPED) == REINSTALLATION
    assert repair(Owner(WINDOWS_BEHIND_NAT), Symptom.BELOW_WINDOW) == ""


def test_key_without_spare_numbers_is_not_reinstalled():
    owner = Owner()
    record = owner.context.record
    owner.context.owned.record = replace(record, keys=(replace(record.keys[0], ceiling=SHARED_END - 9),))
    assert repair(owner, Symptom.NO_SA) == ""
    assert repair(owner, Symptom.DROPPED, is_first=False) == REKEY
