"""When a former owner calls a moved client's record exact, and which statements a new owner keeps."""

import pytest
from msgspec.structs import replace

from gossipsa.core.model.final_states import TellFinalStates
from gossipsa.core.model.presumption import digest_of
from tests.client_states import after_a_rekey, after_a_request
from tests.core.failover.one_gateway import (
    ADDRESS,
    CLIENT,
    ELSEWHERE,
    ME,
    NOW,
    OWNER,
    REPLICA,
    SPARE,
    STATE,
    OneGateway,
    presumed,
    record_of,
)
from tests.core.failover.state.test_address_stops import Stopping


def stopped(record=None, **answer):
    owner = Stopping(record)
    owner.silence()
    owner.freeze(**answer)
    return owner


def statement(owner):
    owner.stops.left(ADDRESS, REPLICA, now_ns=NOW)
    owner.final_states.releasing(owner.context)
    owner.final_states.finish(now_ns=NOW)
    message = owner.sent(TellFinalStates).get(REPLICA)
    return message and message.states[0]


def test_untouched_client_is_stated_without_a_doubt():
    state = statement(stopped())
    assert (state.doubt, state.digest, state.message_id) == ("", digest_of(STATE), 10)


def test_request_that_charon_has_begun_since_the_stop_has_not_left_the_host():
    owner = stopped()
    owner.replicator.change(CLIENT, STATE.with_message_ids(initiator=11, responder=0))
    state = statement(owner)
    assert (state.doubt, state.message_id) == ("", 10)


@pytest.mark.parametrize("change", [after_a_rekey, after_a_request])
def test_change_after_the_stop_is_a_doubt(change):
    owner = stopped()
    owner.replicator.change(CLIENT, change(STATE))
    assert statement(owner).doubt == "its SAs changed during the move"


@pytest.mark.parametrize(
    ("answer", "doubt"),
    [
        ({"problem": "no nftables"}, "could not hold back"),
        ({"follows_reports": False}, "did not report in time"),
    ],
)
def test_incomplete_stop_is_a_doubt(answer, doubt):
    assert doubt in statement(stopped(**answer)).doubt


def test_client_that_has_not_answered_since_a_takeover_is_in_doubt():
    assert "has not answered" in statement(stopped(presumed())).doubt


def test_client_that_was_heard_elsewhere_is_in_doubt():
    owner = stopped()
    owner.context.note_heard_at(ELSEWHERE)
    assert "differs" in statement(owner).doubt


def test_dropped_packets_are_a_doubt():
    owner = stopped()
    owner.context.evidence.dropped_ns = NOW
    assert "dropped" in statement(owner).doubt


@pytest.mark.parametrize(
    ("sender", "counter", "has_address", "is_kept"),
    [(OWNER, 2, True, True), (SPARE, 2, True, False), (OWNER, 3, True, False), (OWNER, 2, False, False)],
)
def test_statement_counts_only_from_the_copys_owner_at_the_addresss_holder(
    sender, counter, has_address, is_kept
):
    state = replace(statement(stopped(record_of(ME))), epoch=record_of().epoch)
    holder = OneGateway()
    holder.keep(record_of(OWNER, counter))
    if not has_address:
        holder.lose_address()
    holder.final_states.hear(sender, TellFinalStates((state,)), now_ns=NOW)
    assert (CLIENT in holder.final_states._received) == (is_kept or not has_address)
    holder.final_states.every_second(now_ns=NOW)
    assert (CLIENT in holder.final_states._received) == is_kept
