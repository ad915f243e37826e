"""Which deletions count as deliberate, and when."""

import pytest

from gossipsa.core.failover.ends.last_messages import LastMessages
from gossipsa.core.failover.ends.stalled_deletions import StalledDeletions
from gossipsa.core.failover.ends.terminations import Termination, Terminations
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.core.model.inputs import ClientDeleted, Deletion
from gossipsa.ikev2.message import Message, peek_header, seal_message
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.payloads import Delete
from gossipsa.ikev2.registry import ExchangeType, NotifyType, ProtocolId
from gossipsa.ikev2.sa_keys import ike_keys_of
from tests.core.failover.one_gateway import CLIENT, MS, NOW, STATE, OneGateway, S, record_of

IKE_SA = STATE.ike_sa
ASKED, EXPECTED = IKE_SA.message_id_initiator - 1, IKE_SA.message_id_responder
DELETE, COOKIE = Delete(protocol=ProtocolId.IKE), Notify(type=NotifyType.COOKIE2, data=bytes(16))


def ordered_at(terminations, seconds, *, out_of_touch=()):
    """Review at each of these seconds, and return those at which the client's end is ordered."""
    return [
        each
        for each in seconds
        if terminations.review(
            is_in_touch=each not in out_of_touch, has_ike_daemon=True, now_ns=NOW + each * S
        )
    ]


@pytest.mark.parametrize(
    ("seconds", "out_of_touch", "ordered"),
    [(range(20), (), []), (range(20), (4, 5), [4]), (range(20), (12,), []), ((0, 5, 6), (), [5])],
    ids=["healthy", "cut-off", "cut-off-later", "stalled"],
)
def test_end_becomes_an_order_only_if_a_takeover_may_have_crossed_it(seconds, out_of_touch, ordered):
    terminations = Terminations()
    terminations.add(CLIENT, Termination(is_forced=False, is_crossed=False, is_deliberate=None))
    assert ordered_at(terminations, seconds, out_of_touch=out_of_touch) == ordered


@pytest.mark.parametrize(("deletions", "second"), [(1, 3), (2_050, 24)])
def test_ike_daemon_gets_more_time_to_exit_the_more_it_has_deleted(deletions, second):
    terminations = Terminations()
    terminations.add(CLIENT, Termination(is_forced=True, is_crossed=True, is_deliberate=None))
    for _ in range(deletions):
        terminations.suspect_shutdown()
    assert ordered_at(terminations, range(1, 40)) == [second]


@pytest.mark.parametrize(
    ("away_s", "back_s", "is_stale"), [(8, 0, False), (12, 0, True), (12, 3, True), (12, 7, False)]
)
def test_gateway_is_stale_until_it_has_rejoined(away_s, back_s, is_stale):
    terminations, last_s = Terminations(), away_s + back_s
    ordered_at(terminations, range(last_s + 1), out_of_touch=range(1, away_s + 1))
    assert terminations.may_be_stale(CLIENT, NOW + last_s * S) == is_stale


@pytest.mark.parametrize(("silent_s", "is_stale"), [(0, False), (4, False), (11, True)])
def test_client_that_still_sends_here_is_not_stale(silent_s, is_stale):
    terminations = Terminations()
    ordered_at(terminations, range(30), out_of_touch=range(1, 60))
    terminations.heard(CLIENT, NOW + 29 * S)
    ordered_at(terminations, range(30, 30 + silent_s), out_of_touch=range(1, 60))
    assert terminations.may_be_stale(CLIENT, NOW + (29 + silent_s) * S) == is_stale


def test_gateway_that_has_long_been_down_turns_no_end_into_an_order():
    terminations = Terminations()
    terminations.add(CLIENT, Termination(is_forced=False, is_crossed=False, is_deliberate=None))
    for second in range(20):
        now_ns = NOW + second * S
        assert not terminations.review(
            is_in_touch=False, has_ike_daemon=True, is_old_loss=True, now_ns=now_ns
        )


@pytest.mark.parametrize(("may_be_stale", "dated_s"), [(True, 1), (False, 11)])
def test_end_that_no_order_covers_is_dated_and_kept_until_the_mesh_is_whole(may_be_stale, dated_s):
    terminations, last, dated = Terminations(), Ownership.of(record_of()), []
    terminations.add(CLIENT, Termination(False, False, None, last=last, at_ns=NOW, may_be_stale=may_be_stale))
    for second in range(1, 200):
        now_ns = NOW + second * S
        assert not terminations.review(
            is_in_touch=False, has_ike_daemon=True, is_old_loss=True, now_ns=now_ns
        )
        dated += [second for _ in terminations.take_newly_dated()]
    assert dated == [dated_s]
    assert [each.age_ms for each in terminations.dated_ends([CLIENT], NOW + 200 * S)] == [200_000]
    assert not ordered_at(terminations, range(200, 260))
    assert not terminations.dated


def test_shutdown_is_not_dated():
    terminations = Terminations()
    terminations.add(
        CLIENT, Termination(True, False, None, last=Ownership.of(record_of()), may_be_stale=True)
    )
    terminations.suspect_shutdown()
    ordered_at(terminations, range(2))
    terminations.ike_daemon_exited()
    ordered_at(terminations, range(2, 20))
    assert not terminations.dated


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


@pytest.mark.parametrize("is_reported_first", [False, True])
@pytest.mark.parametrize(
    ("data", "ends"),
    [
        (message(EXPECTED, DELETE), True),
        (message(ASKED, is_response=True), True),
        (message(EXPECTED), False),
        (message(EXPECTED + 1, DELETE), False),
        (message(ASKED + 1, is_response=True), False),
        (message(ASKED, COOKIE, is_response=True), False),
        (message(EXPECTED, DELETE)[:-1] + b"x", False),
    ],
    ids=["delete", "response", "check", "after-unseen-rekey", "to-other-charon", "to-standby", "forged"],
)
def test_only_a_delete_exchange_shows_that_the_session_is_over(data, ends, is_reported_first):
    messages = LastMessages()
    if is_reported_first:
        last = messages.before_deletion(IKE_SA, NOW)
        messages.hear(peek_header(data), data, None, NOW + MS)
    else:
        messages.hear(peek_header(data), data, IKE_SA, NOW)
        last = messages.before_deletion(IKE_SA, NOW + MS)
    assert last.ends() == ends


@pytest.mark.parametrize(
    ("after_ms", "is_unprovoked"), [(-3_000, True), (-1, False), (50, False), (200, True)]
)
def test_deletion_beside_a_response_is_not_taken_for_a_forced_one(after_ms, is_unprovoked):
    messages, data = LastMessages(), message(ASKED, COOKIE, is_response=True)
    if after_ms < 0:
        messages.hear(peek_header(data), data, IKE_SA, NOW + after_ms * MS)
    last = messages.before_deletion(IKE_SA, NOW)
    if after_ms > 0:
        messages.hear(peek_header(data), data, None, NOW + after_ms * MS)
    assert last.is_unprovoked() == is_unprovoked


def test_cached_response_ends_the_session_only_if_the_request_was_a_delete():
    messages, data = LastMessages(), message(ASKED, COOKIE, is_response=True)
    messages.hear(peek_header(data), data, IKE_SA, NOW)
    last = messages.before_deletion(IKE_SA, NOW)
    assert not last.ends()
    messages.delete_was_begun(IKE_SA.spis)
    assert last.ends()
    assert not last.confirms_delete()


@pytest.mark.parametrize("was_delete", [False, True])
def test_response_to_a_standby_after_a_stall_ends_the_session_only_after_a_delete(was_delete):
    stalled = StalledDeletions()
    stalled.resume(NOW)
    data = message(ASKED, COOKIE, is_response=True)
    stalled.hear_response(OneGateway().own(), peek_header(data), data, NOW)
    event = ClientDeleted(CLIENT, Deletion.FORCED)
    assert stalled.hold(event, NOW)
    assert not list(stalled.take_due(now_ns=NOW))
    if was_delete:
        stalled.delete_was_begun(CLIENT)
    assert list(stalled.take_due(now_ns=NOW + 100 * MS)) == [(event, not was_delete)]
