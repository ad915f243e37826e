"""gossipsa starts no request that would make charon delete a sleeping client."""

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.states import State
from gossipsa.core.model.effects import ActivateClient, RekeyChild, RemoveClient, Report, SendIke
from gossipsa.ikev2.message import open_message
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import Uncarried
from tests.core.failover.message_ids.test_expected_requests import request
from tests.core.failover.one_gateway import (
    ADDRESS,
    CLIENT,
    ELSEWHERE,
    ME,
    NOW,
    OTHER,
    OWNER,
    STATE,
    OneGateway,
    S,
    presumed,
    record_of,
    state_of,
)

WITHOUT_KEYS = record_of(
    ME, state=replace(STATE, children=(), uncarried=(Uncarried(inbound_spi=7, what="unknown-keys: net"),))
)


@pytest.fixture
def gateway():
    return OneGateway()


def charon_asks(gateway, context):
    ids = context.watch_message_ids()
    gateway.replicator.change(CLIENT, context.record.state.with_message_ids(initiator=11, responder=0))
    ids.follow(11)
    ids.since_ns = NOW
    assert context.is_asked


def contest(context):
    context.evidence.contest_with(Rival(OWNER.gateway, record_of().epoch), NOW)


def choose_for_a_move(context):
    context.state = State.CHOSEN


@pytest.mark.parametrize(
    ("record", "state", "is_asked"),
    [(presumed(), State.OURS, True), (presumed(), State.MOVING, False), (record_of(ME), State.OURS, False)],
)
def test_packet_of_a_presumed_client_starts_its_confirmation(gateway, record, state, is_asked):
    context = gateway.own(record)
    context.state = state
    gateway.conflicts.hear(context, now_ns=NOW)
    assert bool(gateway.done(ActivateClient)) == is_asked
    assert context.record.presumed == record.presumed


def test_presumed_client_without_numbers_is_asked_instead_of_rekeyed(gateway):
    context = gateway.own(presumed())
    context.installed.unusable = frozenset({STATE.children[0].outbound_spi})
    gateway.rekeys.replace_keys(context, now_ns=NOW)
    assert [type(each) for each in gateway.outbox.effects] == [ActivateClient]


@pytest.mark.parametrize(
    ("is_waiting", "silent_s", "resumes"), [(True, 9, True), (True, 1, False), (False, 9, False)]
)
def test_waiting_repair_resumes_when_the_client_wakes_up(gateway, is_waiting, silent_s, resumes):
    context = gateway.own()
    context.watch_message_ids().want(12)
    context.window.is_waiting, context.evidence.heard_ns = is_waiting, NOW - silent_s * S
    gateway.conflicts.hear(context, now_ns=NOW)
    assert bool(gateway.done(ActivateClient)) == resumes


def test_confirmed_client_is_rekeyed_before_others(gateway):
    context = gateway.own(replace(presumed(), presumed=None))
    gateway.rekeys.schedule(OTHER, now_ns=NOW)
    gateway.quiet_clients.confirmed(context, NOW)
    assert [each.event for each in gateway.done(Report)] == ["client-confirmed"]
    gateway.rekeys.tick(now_ns=NOW + 5 * S)
    assert [each.client for each in gateway.done(RekeyChild)] == [CLIENT]


def roamed(gateway):
    context = gateway.own()
    context.note_heard_at(ELSEWHERE)
    gateway.quiet_clients.confirmed(context, NOW)
    gateway.tick(2 * S)
    assert context.state is State.OURS
    return context


@pytest.mark.parametrize("occupy", [contest, choose_for_a_move])
def test_roamed_client_is_reinstalled_once_nothing_else_decides_about_it(gateway, occupy):
    context = roamed(gateway)
    occupy(context)
    gateway.tick(3 * S)
    gateway.quiet_clients.abort_ike_rekey(context, NOW)
    assert context.is_ours
    context.state, context.evidence.contest = State.OURS, None
    gateway.tick(6 * S)
    assert (context.attempt.remote, context.attempt.released, context.attempt.with_address) == (
        ELSEWHERE,
        True,
        ADDRESS,
    )


@pytest.mark.parametrize(
    "change",
    [
        lambda gateway: gateway.replicator.change(CLIENT, state_of(remote=ELSEWHERE)),
        OneGateway.lose_address,
        lambda gateway: gateway.contexts.disown(gateway.contexts.ours(CLIENT)),
    ],
    ids=["charon has followed", "address has left", "client has left"],
)
def test_roamed_client_is_not_reinstalled_in_vain(gateway, change):
    roamed(gateway)
    change(gateway)
    gateway.tick(3 * S)
    assert not gateway.done(RemoveClient)


def test_unanswered_ike_rekey_ends_in_a_reinstallation():
    gateway = OneGateway("")
    context = gateway.own()
    gateway.quiet_clients.abort_ike_rekey(context, NOW)
    assert (context.state, context.attempt.with_address) == (State.QUEUED, None)
    assert gateway.done(Report)[0].event == "client-ahead"


def test_unanswered_ike_rekey_does_not_cost_a_child_sa_with_unknown_keys(gateway):
    gateway.quiet_clients.abort_ike_rekey(gateway.own(WITHOUT_KEYS), NOW)
    assert not gateway.done(RemoveClient)


def test_roamed_client_is_reinstalled_only_once_its_keys_are_known(gateway):
    context = gateway.own(WITHOUT_KEYS)
    context.note_heard_at(ELSEWHERE)
    gateway.quiet_clients.found_ahead(context, NOW)
    gateway.tick(3 * S)
    assert not gateway.done(RemoveClient)
    gateway.replicator.change(CLIENT, STATE)
    gateway.tick(6 * S)
    assert context.attempt.remote == ELSEWHERE


def test_lost_response_is_made_again_only_once_the_keys_are_known(gateway):
    context = gateway.own(WITHOUT_KEYS)
    gateway.replicator.change(CLIENT, context.record.state.with_message_ids(initiator=10, responder=5))
    context.watch_message_ids().ignored = 4
    gateway.contexts.deadlines.set(Due.ERASED, context, NOW)
    gateway.tick(3 * S)
    assert not gateway.done(RemoveClient)
    gateway.replicator.change(CLIENT, STATE.with_message_ids(initiator=10, responder=5))
    gateway.tick(6 * S)
    assert gateway.done(RemoveClient)


def test_lost_response_to_a_liveness_check_needs_no_reinstallation(gateway):
    context = gateway.own(WITHOUT_KEYS)
    gateway.replicator.change(CLIENT, context.record.state.with_message_ids(initiator=10, responder=5))
    ids = context.watch_message_ids()
    ids.ignored, ids.request = 4, request(context.ike_sa, 4)
    gateway.contexts.deadlines.set(Due.ERASED, context, NOW)
    gateway.tick(S)
    [sent] = gateway.done(SendIke)
    response = open_message(sent.data, ike_keys_of(context.ike_sa))
    assert (response.is_response, response.message_id, response.payloads) == (True, 4, ())
    assert not context.has_question
    assert not gateway.done(RemoveClient)


def test_unanswered_rekey_is_suspended_although_more_are_requested(gateway):
    context = gateway.own()
    gateway.quiet_clients.rekey_requested(context, NOW)
    assert context.window is not None
    charon_asks(gateway, context)
    gateway.tick(11 * S)
    assert not context.window.has_suspended
    gateway.quiet_clients.rekey_requested(context, NOW + 11 * S)
    gateway.tick(12 * S)
    assert context.window.has_suspended


@pytest.mark.parametrize(("asked_s", "heard_s"), [(0, 11), (11, 0)])
def test_rekey_that_may_still_be_answered_is_suspended_later(gateway, asked_s, heard_s):
    context = gateway.own()
    gateway.quiet_clients.rekey_requested(context, NOW)
    charon_asks(gateway, context)
    context.window.since_ns, context.evidence.heard_ns = NOW + asked_s * S, NOW + heard_s * S
    gateway.tick(12 * S)
    assert not context.window.has_suspended
    gateway.tick(24 * S)
    assert context.window.has_suspended


@pytest.mark.parametrize(
    "change",
    [
        lambda gateway: gateway.replicator.change(CLIENT, STATE),
        lambda gateway: gateway.replicator.change(CLIENT, state_of(2)),
        lambda gateway: gateway.contexts.disown(gateway.contexts.ours(CLIENT)),
    ],
    ids=["new keys", "new IKE_SA", "client has left"],
)
def test_finished_rekey_is_no_longer_watched(gateway, change):
    context = gateway.own(WITHOUT_KEYS)
    gateway.quiet_clients.lacks_keys(context, NOW)
    gateway.quiet_clients.rekey_requested(context, NOW)
    change(gateway)
    gateway.tick(12 * S)
    assert gateway.contexts.deadlines.next_deadline_ns() is None


def test_idle_client_with_unknown_keys_is_asked_before_its_rekey(gateway):
    context = gateway.own(WITHOUT_KEYS)
    for after_s in (0, 2):
        gateway.quiet_clients.lacks_keys(context, NOW + after_s * S)
    assert not gateway.contexts.deadlines.has(Due.OWN_REKEY, context)
    choose_for_a_move(context)
    gateway.tick(3 * S)
    assert not gateway.outbox.effects
    context.state = State.OURS
    gateway.tick(5 * S)
    assert not gateway.outbox.effects
    gateway.tick(6 * S)
    assert context.window.owes_rekey
    assert [type(each) for each in gateway.outbox.effects] == [ActivateClient]


@pytest.mark.parametrize("has_suspended", [False, True])
def test_dead_peer_detection_is_put_off_only_once(gateway, has_suspended):
    context = gateway.own(WITHOUT_KEYS)
    charon_asks(gateway, context)
    context.window.has_suspended = has_suspended
    gateway.quiet_clients.lacks_keys(context, NOW)
    gateway.tick(3 * S)
    assert gateway.contexts.deadlines.has(Due.OWN_REKEY, context) != has_suspended
    assert not context.window.owes_rekey
    assert not gateway.outbox.effects


def test_sleeper_gets_its_missing_message_ids_when_charon_asks_it(gateway):
    context = gateway.own(WITHOUT_KEYS)
    charon_asks(gateway, context)
    context.window.position, context.window.is_waiting = 8, True
    gateway.quiet_clients.lacks_keys(context, NOW)
    assert gateway.done(SendIke)
