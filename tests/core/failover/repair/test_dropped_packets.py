"""Which dropped packets are evidence that a client is not served."""

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.repair.symptoms import Symptom
from gossipsa.identifiers import Secret
from tests.core.failover.one_gateway import CLIENT, ELSEWHERE, NOW, STATE, S
from tests.core.failover.repair.owner import CHILD, Owner, reading, sample

NUMBERS = range(1, 7)


def symptoms(readings, owner=None):
    """Return the symptoms that readings at intervals of a second show."""
    packets = (owner or Owner()).unserved_clients._packets
    found = (it for at, each in enumerate(readings) for _, it in packets.take(each, NOW + at * S))
    return [each.symptom for each in found if each]


@pytest.mark.parametrize(
    ("fields", "symptom"),
    [({}, Symptom.DROPPED), ({"has_sa": False}, Symptom.NO_SA), ({"is_from_link": True}, Symptom.FILTERED)],
)
def test_new_authentic_packets_are_evidence_after_five_seconds(fields, symptom):
    assert symptoms(reading(sample(number, **fields)) for number in NUMBERS) == [symptom]


@pytest.mark.parametrize(
    "fields",
    [
        pytest.param({"child": replace(CHILD, nonce_i=Secret(bytes(32)))}, id="another key"),
        pytest.param({"accepted": 9}, id="accepted before"),
        pytest.param({"next_header": 59}, id="dummies"),
        pytest.param({"destination": ELSEWHERE}, id="for another address"),
        pytest.param({"packet": CHILD.inbound_spi.to_bytes(4)}, id="truncated"),
    ],
)
def test_other_packets_are_no_evidence(fields):
    assert not symptoms(reading(sample(number, **fields)) for number in NUMBERS)


def test_one_replayed_packet_is_no_evidence():
    assert not symptoms([reading(sample(1))] * 20)


def test_accepted_packet_starts_the_series_again():
    working = reading(accepted=[CHILD.inbound_spi])
    assert not symptoms(working if number % 5 == 0 else reading(sample(number)) for number in range(1, 20))


@pytest.mark.parametrize(("in_exchange", "symptom"), [(False, Symptom.NO_CHILD_SA), (True, Symptom.DELETED)])
def test_lost_child_sa_is_told_from_a_deleted_one(in_exchange, symptom):
    owner, bare = Owner(), replace(STATE, children=())
    before = owner.context.record
    owner.replicator.change(CLIENT, bare)
    owner.unserved_clients._packets.children_ended(before, bare, in_exchange=in_exchange, now_ns=NOW)
    assert symptoms((reading(sample(number, has_sa=False)) for number in NUMBERS), owner) == [symptom]
