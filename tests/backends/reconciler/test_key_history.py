"""A key's history never gives back a number that may have been sent, nor forgets one that was received."""

import pytest
from msgspec.structs import replace

from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.reconciler.client_parts import sa_pairs
from gossipsa.backends.reconciler.numbers import KeyHistory, remaining_numbers
from gossipsa.backends.reconciler.packet_limits import CREATOR_LAST, SENT_MARGIN
from gossipsa.ipsec.lanes import CREATOR_REKEY
from tests.daemon.recorders import FIRST, LAST, RecordingKernel, make_client, numbers_of

_, STATE = make_client(1)
(OFFER,) = numbers_of(STATE)
((OUTBOUND, INBOUND),) = sa_pairs(STATE)


def final_sas(**counters):
    sad = RecordingKernel().sad
    sad.add_sas(client_sas(STATE))
    return {sa.id: replace(sa, **counters) for sa in sad.sas()}


def take(history, **changes):
    """Return the numbers with which each SA would be written."""
    return {each.id: each for each in history.take(STATE, (replace(OFFER, **changes),)).numbers}


def test_range_stays_spent_after_a_lower_one_was_offered():
    history = KeyHistory()
    take(history)
    take(history, sent=0, packet_limit=1000)
    assert not history.can_send(OFFER)
    history.note_final(STATE, final_sas(sent=1001))
    assert take(history)[OUTBOUND].sent == LAST


def test_final_counter_of_an_earlier_sa_gives_nothing_back():
    history = KeyHistory()
    take(history)
    history.note_final(STATE, final_sas(sent=FIRST - 2))
    assert take(history)[OUTBOUND].sent == LAST


def test_empty_range_can_neither_send_nor_be_spent():
    history = KeyHistory()
    assert not history.can_send(replace(OFFER, sent=LAST))
    take(history, sent=LAST)
    assert not history.has_spent_range


@pytest.mark.parametrize(
    ("final", "offered", "written"),
    [
        ((900, (5,)), (500, (1,)), (900, None)),
        ((900, (5,)), (950, (1,)), (950, None)),
        ((900, (5,)), (900, (5,)), (900, (5,))),
        ((500, (5,)), (500, (1,)), (500, None)),
        ((400, (5,)), (400, (5,)), (500, None)),
        ((0, (0,)), (500, (1,)), (500, (1,))),
    ],
)
def test_replay_window_covers_the_deleted_sa_and_every_offer(final, offered, written):
    """Without a bitmap, all lower numbers count as received."""
    history = KeyHistory()
    take(history, received=500, window_bitmap=(1,))
    history.note_final(STATE, final_sas(received=final[0], window_bitmap=final[1]))
    window = take(history, received=offered[0], window_bitmap=offered[1])[INBOUND]
    assert (window.received, window.window_bitmap) == written


@pytest.mark.parametrize(("sent", "last"), [(CREATOR_LAST - SENT_MARGIN // 2, CREATOR_LAST), (FIRST, FIRST)])
def test_creator_at_or_past_the_end_of_its_numbers_has_none_left(sent, last):
    (rest,) = remaining_numbers(STATE, final_sas(sent=sent))
    assert rest.sent == rest.packet_limit == last


def test_soft_limit_leaves_time_for_a_rekey():
    (creator,) = KeyHistory().take(STATE, (replace(OFFER, sent=5, packet_limit=CREATOR_LAST),)).limits
    (lane,) = KeyHistory().take(STATE, (OFFER,)).limits
    assert creator.soft == CREATOR_REKEY
    assert FIRST < lane.soft < LAST
