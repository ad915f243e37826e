"""A record that returns after its session has ended is not released for a takeover."""

import pytest
from msgspec.structs import replace

from gossipsa.core.model.inputs import (
    ClientChanged,
    ClientDeleted,
    ClientsAdopted,
    Deletion,
    TerminationsFound,
)
from gossipsa.ipsec.security_association import Identity, IkeSpis
from tests.core.failover.recovery.test_adoption import BEFORE, Anew
from tests.hostile.test_misbehaving_gateway import client_of, make_record

FOUND = client_of(99)


def with_ike_sa(state, **changes):
    return replace(state, ike_sas=(replace(state.ike_sa, **changes),))


RECORD = make_record(BEFORE, 1)
RECORD = replace(RECORD, state=with_ike_sa(RECORD.state, remote_identity=Identity(2, b"peer")))
BARE = replace(with_ike_sa(RECORD.state, message_id_initiator=3), children=())
REKEYED = with_ike_sa(BARE, spis=IkeSpis(b"rekeyed.", b"unknown."))


def is_released(state, how, record=RECORD):
    """Find a session without its record, delete it, and then get the record back."""
    anew = Anew()
    anew.feed(ClientChanged(client=FOUND, state=state))
    anew.feed(ClientDeleted(FOUND, how))
    anew.get_back([record])
    anew.feed(ClientsAdopted(clients=(), absent=(record.client,), counters=()))
    return "client-released" in anew.reports


@pytest.mark.parametrize("how", Deletion)
@pytest.mark.parametrize("state", [BARE, REKEYED], ids=["same-ike-sa", "rekeyed"])
def test_record_of_an_ended_session_is_released_only_after_a_shutdown(state, how):
    assert is_released(state, how) == (how is Deletion.SHUTDOWN)


def test_record_of_another_peer_is_released():
    assert is_released(with_ike_sa(REKEYED, remote_identity=Identity(2, b"other")), Deletion.TERMINATED)


def test_end_of_a_new_connection_says_nothing_of_an_earlier_one():
    assert is_released(with_ike_sa(REKEYED, message_id_initiator=0), Deletion.TERMINATED)


def test_record_of_an_ike_sa_that_ended_without_a_client_is_reported_as_gone():
    anew = Anew()
    anew.feed(TerminationsFound((RECORD.state.ike_sa.spis,), Deletion.UNSEEN))
    anew.get_back([RECORD])
    anew.feed(ClientsAdopted(clients=(), absent=(RECORD.client,), counters=()))
    assert "client-gone" in anew.reports
    assert "client-released" not in anew.reports
