"""Joined messages tell each gateway the same, in the same order."""

from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import astuple

from gossipsa.core.model.batches import batched
from gossipsa.core.model.failover_messages import AnnounceOwnership
from gossipsa.core.model.replication_messages import CLIENTS_A_MESSAGE_MAX, AcknowledgeRecords, ReleaseRecords

KINDS = st.sampled_from([AnnounceOwnership, ReleaseRecords, AcknowledgeRecords])
SIZES = st.sampled_from([1, 2, CLIENTS_A_MESSAGE_MAX - 1])


def told(messages, name):
    return [(type(each), item) for to, each in messages if to == name for item in astuple(each)[0]]


@given(st.lists(st.tuples(st.sampled_from("ab"), KINDS, SIZES), min_size=16))
def test_nothing_is_lost_reordered_or_too_long(drawn):
    messages = [(to, kind((number,) * size)) for number, (to, kind, size) in enumerate(drawn)]
    joined = batched(messages)
    assert [told(joined, name) for name in "ab"] == [told(messages, name) for name in "ab"]
    assert max(len(astuple(each)[0]) for _, each in joined) <= CLIENTS_A_MESSAGE_MAX


def test_releases_for_two_replicas_become_two_messages():
    assert len(batched([(to, ReleaseRecords((each,))) for each in range(20) for to in "ab"])) == 2
