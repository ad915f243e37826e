"""Which deletions count as deliberate, and when."""

import pytest

from gossipsa.core.failover.ends.deletions import OUTCOMES, Deleted, Deletions, Situation
from gossipsa.core.failover.ends.stalled_deletions import StalledDeletions
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.core.model.inputs import ClientDeleted, Deletion
from gossipsa.ikev2.message import Message, peek_header, seal_message
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.registry import ExchangeType, NotifyType
from gossipsa.ikev2.sa_keys import ike_keys_of
from tests.core.failover.one_gateway import CLIENT, MS, NOW, STATE, OneGateway, S, record_of

IKE_SA = STATE.ike_sa
ASKED = IKE_SA.message_id_initiator - 1
COOKIE = Notify(type=NotifyType.COOKIE2, data=bytes(16))


def review(deletions, seconds, *, out_of_touch=(), is_old_loss=False):
    """Review at each of these seconds. Return those at which a deletion is crossed, and is to be dated."""
    crossed, dated = [], []
    for each in seconds:
        is_in_touch, now_ns = each not in out_of_touch, NOW + each * S
        found = deletions.review(is_in_touch=is_in_touch, is_old_loss=is_old_loss, now_ns=now_ns)
        crossed += [each for client in found[0] if deletions.watched.pop(client)]
        for client, deleted in found[1].items():
            deletions.date(client, deleted)
            dated.append(each)
    return crossed, dated


def watching():
    deletions, last = Deletions(), Ownership.of(record_of())
    deletions.watched[CLIENT] = Deleted(Deletion.TERMINATED, EndReason.TERMINATED, NOW, last=last)
    return deletions


def test_table_has_an_outcome_for_each_cause_and_situation():
    assert {cause: len(kinds) for cause, (_, kinds) in OUTCOMES.items()} == dict.fromkeys(
        Deletion, len(Situation)
    )


@pytest.mark.parametrize(
    ("seconds", "out_of_touch", "ordered"),
    [(range(20), (), []), (range(20), (4, 5), [4]), (range(20), (12,), []), ((0, 5, 6), (), [5])],
    ids=["healthy", "cut-off", "cut-off-later", "stalled"],
)
def test_end_becomes_an_order_only_if_a_takeover_may_have_crossed_it(seconds, out_of_touch, ordered):
    assert review(watching(), seconds, out_of_touch=out_of_touch) == (ordered, [])


@pytest.mark.parametrize(
    ("away_s", "back_s", "is_stale"), [(8, 0, False), (12, 0, True), (12, 3, True), (12, 7, False)]
)
def test_gateway_is_stale_until_it_has_rejoined(away_s, back_s, is_stale):
    deletions, last_s = Deletions(), away_s + back_s
    review(deletions, range(last_s + 1), out_of_touch=range(1, away_s + 1))
    assert deletions.is_long_apart(NOW + last_s * S) == is_stale


def test_end_beside_a_gateway_that_has_long_been_down_is_dated_until_the_mesh_is_whole():
    deletions = watching()
    assert review(deletions, range(1, 200), out_of_touch=range(200), is_old_loss=True) == ([], [11])
    assert deletions.dated_end(CLIENT, NOW + 200 * S).age_ms == 200_000
    assert review(deletions, range(200, 260)) == ([], [])
    assert not deletions.dated


def message(message_id, *payloads, is_response=False):
    keys = ike_keys_of(IKE_SA)
    opened = Message(
        spi_i=IKE_SA.spis.initiator,
        spi_r=IKE_SA.spis.responder,
        exchange=ExchangeType.INFORMATIONAL,
        is_initiator=not IKE_SA.we_initiated,
        is_response=is_response,
        message_id=message_id,
        payloads=payloads,
    )
    return seal_message(opened, keys, iv=bytes(keys.suite.iv_bytes))


@pytest.mark.parametrize("how", Deletion)
def test_response_to_a_standby_after_a_stall_ends_the_session_only_after_a_delete(how):
    stalled, event = StalledDeletions(), ClientDeleted(CLIENT, how)
    stalled.resume(NOW)
    assert stalled.hold(event, NOW) == (is_held := how in (Deletion.DROPPED, Deletion.TIMEOUT))
    data = message(ASKED, COOKIE, is_response=True)
    stalled.hear_response(OneGateway().own(), peek_header(data), data, NOW)
    assert not list(stalled.take_due(now_ns=NOW))
    assert list(stalled.take_due(now_ns=NOW + 100 * MS)) == [(event, True)] * is_held
