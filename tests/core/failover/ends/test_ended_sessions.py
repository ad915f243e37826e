"""Which deletion ends a session everywhere, who learns of it, and which records it removes."""

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.states import State
from gossipsa.core.model.effects import RememberEnds, RemoveClient, Report, TerminateClient
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.ends import DatedEnd, EndKind, EndSessions, SessionEnd
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.core.model.inputs import ClientDeleted, Deletion, TerminationsFound
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.identifiers import Epoch
from tests.core.failover.one_gateway import (
    CLIENT,
    ME,
    NOW,
    OTHER,
    OWNER,
    REPLICA,
    SPARE,
    STATE,
    OneGateway,
    S,
    presumed,
    record_of,
    state_of,
)

DOUBTFUL, CLOSED, TERMINATED, ORDERED = EndKind
REASONS = {
    Deletion.TERMINATED: EndReason.TERMINATED,
    Deletion.ACKNOWLEDGED: EndReason.TERMINATED,
    Deletion.CLIENT: EndReason.CLIENT,
    Deletion.TIMEOUT: EndReason.TIMEOUT,
    Deletion.DROPPED: EndReason.UNKNOWN,
    Deletion.SHUTDOWN: EndReason.SHUTDOWN,
}
MOVED = record_of(ME, 3, former_owners=(OWNER.gateway,))


@pytest.fixture
def gateway():
    gateway = OneGateway()
    gateway.ended_sessions.restore(())
    return gateway


def end_of(kind, last=None, client=CLIENT, reason=EndReason.UNKNOWN):
    return SessionEnd(client, kind, None if kind is ORDERED else Ownership.of(last or record_of()), reason)


def hear(gateway, end):
    gateway.ended_sessions.hear(EndSessions(ends=(end,)), now_ns=NOW)


def delete(gateway, how, now_ns=NOW, client=CLIENT, **facts):
    gateway.ended_sessions.deleted(ClientDeleted(client, how, **facts), now_ns=now_ns)
    if context := gateway.contexts.ours(client):
        gateway.contexts.disown(context)
    gateway.ended_sessions.finish(now_ns=now_ns)
    return gateway.ended.get(client)


def arrange(gateway, situation):
    gateway.ended_sessions.every_second(now_ns=NOW)
    context = gateway.own(MOVED, copies=(SPARE,))
    if "missing" in situation or "isolated" in situation:
        gateway.peers.fail(REPLICA)
        live = () if "isolated" in situation else (OWNER.gateway, SPARE.gateway)
        gateway.isolation.gateway_failed(REPLICA.gateway, live=live, now_ns=NOW - 5 * S)
    if "cut off" in situation:
        gateway.pull_cable()
    if "contested" in situation:
        context.evidence.contest_with(Rival(OWNER.gateway, record_of().epoch), NOW)
    if "moving" in situation:
        context.state = State.MOVING
    if "adopted" in situation:
        context.installed.adopted_ns = NOW
    if "first epoch" in situation:
        context.owned.record = replace(context.record, epoch=Epoch(1, ME.boot))
    gateway.address.is_proven = "proven" in situation
    return context


@pytest.mark.parametrize(
    ("how", "situation", "kind"),
    [
        (Deletion.CLIENT, "", CLOSED),
        (Deletion.CLIENT, "missing", CLOSED),
        (Deletion.CLIENT, "isolated", DOUBTFUL),
        (Deletion.CLIENT, "isolated, proven", CLOSED),
        (Deletion.ACKNOWLEDGED, "", CLOSED),
        (Deletion.DROPPED, "contested", DOUBTFUL),
        (Deletion.DROPPED, "adopted", CLOSED),
        (Deletion.DROPPED, "first epoch", CLOSED),
        (Deletion.DROPPED, "adopted, first epoch", DOUBTFUL),
        (Deletion.TIMEOUT, "", CLOSED),
        (Deletion.TIMEOUT, "missing", DOUBTFUL),
        (Deletion.TIMEOUT, "moving", CLOSED),
        (Deletion.SHUTDOWN, "", DOUBTFUL),
        (Deletion.SHUTDOWN, "moving", DOUBTFUL),
        (Deletion.TERMINATED, "", TERMINATED),
        (Deletion.TERMINATED, "isolated", TERMINATED),
        (Deletion.TERMINATED, "cut off", DOUBTFUL),
    ],
)
def test_end_is_stored_and_announced_as_far_as_it_is_certain(gateway, how, situation, kind):
    end = end_of(kind, arrange(gateway, situation).record, reason=REASONS[how])
    assert delete(gateway, how) == end
    order = SessionEnd(end.client, EndKind.ORDERED, reason=end.reason)
    stored = (end, order) if how is Deletion.TERMINATED else (end,)
    assert gateway.done(RememberEnds) == [RememberEnds(ends=stored)]
    assert gateway.sent(EndSessions) == dict.fromkeys(
        () if kind is DOUBTFUL else (SPARE, OWNER), EndSessions(ends=(end,))
    )
    assert (gateway.delete_requests.next_deadline_ns() is not None) == (kind >= TERMINATED)
    gateway.ended_sessions.finish(now_ns=NOW)
    assert not gateway.outbox.effects


@pytest.mark.parametrize(
    ("how", "situation", "is_released"),
    [
        (Deletion.TIMEOUT, "isolated", True),
        (Deletion.TIMEOUT, "missing, cut off", True),
        (Deletion.SHUTDOWN, "isolated", True),
        (Deletion.TIMEOUT, "missing", False),
        (Deletion.TIMEOUT, "cut off", False),
        (Deletion.CLIENT, "isolated", False),
    ],
)
def test_isolated_gateway_leaves_the_copies_to_the_standbys(gateway, how, situation, is_released):
    arrange(gateway, situation)
    delete(gateway, how)
    assert gateway.replicator.is_released(CLIENT) == is_released


@pytest.mark.parametrize("record", [record_of(ME), replace(presumed(), former_owners=(OWNER.gateway,))])
def test_doubtful_end_is_kept_only_as_evidence_against_a_former_owner(gateway, record):
    gateway.own(record)
    assert delete(gateway, Deletion.SHUTDOWN) is None


def test_end_without_replicas_gets_two_witnesses(gateway):
    gateway.ended_sessions.every_second(now_ns=NOW)
    gateway.own()
    delete(gateway, Deletion.CLIENT)
    assert set(gateway.sent(EndSessions)) == {OWNER, REPLICA}


@pytest.mark.parametrize("how", [Deletion.TERMINATED, Deletion.ACKNOWLEDGED, Deletion.CLIENT])
@pytest.mark.parametrize("situation", ["moving", "contested"])
def test_deliberate_end_that_crosses_a_move_is_ordered_with_its_reason(gateway, how, situation):
    arrange(gateway, situation)
    assert delete(gateway, how) == end_of(ORDERED, reason=REASONS[how])


def test_delete_after_a_skipped_request_may_be_that_of_a_rekey_elsewhere(gateway):
    arrange(gateway, "contested").evidence.skipped_ns = NOW - S
    assert delete(gateway, Deletion.CLIENT).kind is DOUBTFUL


def test_reason_of_gossipsa_itself_comes_before_charons(gateway):
    gateway.own()
    assert delete(gateway, Deletion.TERMINATED, reason=EndReason.EXPIRED).reason is EndReason.EXPIRED
    gateway.own(record_of(ME, client=OTHER, state=state_of(2)))
    gateway.ended_sessions.order([OTHER], EndReason.DISCONNECT)
    gateway.ended_sessions.finish(now_ns=NOW)
    deleted = ClientDeleted(OTHER, Deletion.TERMINATED)
    assert gateway.ended_sessions.deleted(deleted, now_ns=NOW) is EndReason.DISCONNECT


def test_shutdown_takes_back_no_earlier_termination(gateway):
    gateway.peers.fail(SPARE)
    gateway.isolation.gateway_failed(SPARE.gateway, live=gateway.peers.live(), now_ns=NOW - 600 * S)
    clients = [number.to_bytes(16) for number in range(10)]
    for second in range(80):
        if second % 8 == 0:
            client = clients[second // 8]
            gateway.own(record_of(ME, client=client, state=state_of(second + 1)))
            how = Deletion.SHUTDOWN if client == clients[-1] else Deletion.TERMINATED
            delete(gateway, how, NOW + second * S, client)
        gateway.ended_sessions.every_second(now_ns=NOW + second * S)
    assert [gateway.ended.get(each).kind for each in clients[:-1]] == [TERMINATED] * 9
    assert gateway.ended.get(clients[-1]) is None


def test_termination_follows_a_client_that_has_just_been_passed_on(gateway):
    gateway.ended_sessions.passed_on(CLIENT, NOW)
    gateway.ended_sessions.every_second(now_ns=NOW + 59 * S)
    assert delete(gateway, Deletion.SHUTDOWN) is None
    assert delete(gateway, Deletion.TERMINATED) == end_of(ORDERED, reason=EndReason.TERMINATED)
    assert set(gateway.sent(EndSessions)) == {OWNER, REPLICA, SPARE}


def test_late_former_owner_only_dates_its_termination(gateway):
    gateway.pull_cable()
    gateway.ended_sessions.passed_on(CLIENT, NOW)
    gateway.ended_sessions.every_second(now_ns=NOW + 61 * S)
    assert delete(gateway, Deletion.TERMINATED, NOW + 61 * S) is None
    assert not any(each.ends for each in gateway.sent(EndSessions).values())


def test_deletion_in_the_backlog_is_only_dated(gateway):
    record = gateway.own(MOVED).record
    assert delete(gateway, Deletion.UNSEEN, age_ns=7 * S).kind is DOUBTFUL
    message = EndSessions(ends=(), dated=(DatedEnd(Ownership.of(record), 7_000, is_unexplained=True),))
    assert gateway.sent(EndSessions) == dict.fromkeys((OWNER, REPLICA, SPARE), message)


@pytest.mark.parametrize("is_end_first", [False, True])
@pytest.mark.parametrize(
    ("kind", "record", "is_dropped"),
    [
        (DOUBTFUL, record_of(), False),
        (DOUBTFUL, presumed(REPLICA), False),
        (CLOSED, record_of(), True),
        (CLOSED, presumed(REPLICA), True),
        (TERMINATED, record_of(), True),
        (TERMINATED, record_of(last_redirect=SentRequest(spis=STATE.ike_sa.spis, message_id=5)), False),
        (ORDERED, record_of(REPLICA, 9), True),
    ],
)
def test_copy_of_an_ended_session_is_dropped(gateway, kind, record, is_dropped, is_end_first):
    if is_end_first:
        hear(gateway, end_of(kind))
        gateway.keep(record)
        assert gateway.ended_sessions.next_deadline_ns(now_ns=NOW) == NOW
        gateway.ended_sessions.finish(now_ns=NOW)
    else:
        gateway.keep(record)
        assert gateway.ended_sessions.next_deadline_ns(now_ns=NOW) is None
        hear(gateway, end_of(kind))
    assert (CLIENT not in gateway.store) == is_dropped
    assert gateway.ended.get(CLIENT) == end_of(kind)
    assert (gateway.delete_requests.next_deadline_ns() is not None) == (is_dropped and kind >= TERMINATED)


@pytest.mark.parametrize(
    ("end", "ours", "effect", "is_remembered"),
    [
        (end_of(ORDERED), MOVED, TerminateClient, True),
        (end_of(TERMINATED), presumed(), TerminateClient, True),
        (end_of(TERMINATED, MOVED), MOVED, TerminateClient, True),
        (end_of(TERMINATED), record_of(ME, 1), RemoveClient, True),
        (end_of(TERMINATED), MOVED, None, False),
        (end_of(CLOSED), presumed(), RemoveClient, True),
        (end_of(CLOSED), record_of(ME, 1), None, True),
        (end_of(CLOSED, MOVED), MOVED, None, False),
        (end_of(TERMINATED, record_of(client=OTHER)), presumed(), None, False),
        (SessionEnd(CLIENT, TERMINATED), MOVED, None, True),
    ],
)
def test_owned_client_ends_unless_it_has_outlived_the_end(gateway, end, ours, effect, is_remembered):
    gateway.own(ours)
    for _ in range(2):
        hear(gateway, end)
    assert [type(each) for each in gateway.done(TerminateClient | RemoveClient)] == (
        [effect] if effect else []
    )
    assert (gateway.ended.get(CLIENT) is not None) == is_remembered


def test_stored_ends_apply_to_the_records_that_came_first():
    gateway = OneGateway()
    gateway.own()
    gateway.keep(record_of(client=OTHER, state=state_of(2)))
    gateway.ended_sessions.restore((end_of(ORDERED), end_of(ORDERED, client=OTHER)))
    gateway.ended_sessions.finish(now_ns=NOW)
    assert gateway.outbox.effects == [TerminateClient(client=CLIENT)]
    assert OTHER not in gateway.store
    delete(gateway, Deletion.TERMINATED)
    assert gateway.ended_sessions.next_deadline_ns(now_ns=0) is None


@pytest.mark.parametrize("obstacle", ["no answer", "no charon", "not imported"])
def test_session_ends_without_charon_if_need_be(obstacle):
    gateway, removed = OneGateway(), []
    gateway.ownership_changes.deleted = removed.append
    context = gateway.own()
    gateway.ended_sessions.restore(())
    if obstacle == "no charon":
        gateway.ike_daemon.stopped()
    elif obstacle == "not imported":
        gateway.imports.awaited([CLIENT])
    gateway.ended_sessions.order([CLIENT], EndReason.DISCONNECT)
    gateway.ended_sessions.finish(now_ns=NOW)
    assert set(gateway.sent(EndSessions)) == {OWNER, REPLICA, SPARE}
    assert context.is_ours == (obstacle == "no answer")
    gateway.ended_sessions.tick(now_ns=NOW + S)
    assert [each.client for each in gateway.done(RemoveClient)] == removed == [CLIENT]
    assert [each.event for each in gateway.done(Report)] == ["client-gone"]
    assert gateway.done(RememberEnds)


def test_activation_finishes_before_the_session_ends(gateway):
    gateway.own().state = State.ACTIVATING
    hear(gateway, end_of(ORDERED))
    assert not gateway.outbox.effects
    assert gateway.ended_sessions.next_deadline_ns(now_ns=NOW) == NOW + S


@pytest.mark.parametrize("kind", EndKind)
def test_end_is_repeated_to_gateways_that_have_missed_it(gateway, kind):
    hear(gateway, end_of(kind))
    gateway.ended_sessions.mentioned(OWNER.gateway, [CLIENT, OTHER])
    assert list(gateway.sent(EndSessions)) == [OWNER] * (kind >= CLOSED)
    gateway.ended_sessions.gateway_returned(OWNER.gateway)
    assert list(gateway.sent(EndSessions)) == [OWNER] * (kind >= TERMINATED)


def test_end_that_is_taken_back_in_the_same_run_removes_nothing(gateway):
    hear(gateway, end_of(CLOSED))
    gateway.keep(record_of())
    gateway.ended.retract(end_of(CLOSED))
    gateway.ended_sessions.finish(now_ns=NOW)
    assert CLIENT in gateway.store


@pytest.mark.parametrize("has_copy", [False, True])
@pytest.mark.parametrize("kind", EndKind)
def test_drain_does_not_wait_for_the_new_owner_of_an_ended_session(gateway, kind, has_copy):
    record = gateway.contexts.disown(gateway.own(MOVED), is_released=True)
    if has_copy:
        gateway.keep(record)
    hear(gateway, end_of(kind, record))
    assert gateway.replicator.is_released(CLIENT) == (kind is DOUBTFUL)


@pytest.mark.parametrize(
    ("taken", "served_s", "age_s", "kind"),
    [
        (record_of(), 5, 0, ORDERED),
        (record_of(), 50, 60, ORDERED),
        (record_of(), 50, 45, ORDERED),
        (record_of(), 50, 35, None),
        (record_of(SPARE, 3), 5, 0, None),
    ],
    ids=["just-arrived", "arrived-later", "arrived-just-before", "stale", "from-a-third-gateway"],
)
def test_dated_end_counts_unless_the_client_had_long_left(gateway, taken, served_s, age_s, kind):
    evidence = gateway.own(MOVED).evidence
    evidence.taken_over(taken, NOW - served_s * S)
    evidence.hear(NOW)
    dated = DatedEnd(Ownership.of(record_of()), age_s * 1_000)
    gateway.ended_sessions.hear(EndSessions(ends=(), dated=(dated,)), now_ns=NOW)
    end = gateway.ended.get(CLIENT)
    assert (end and end.kind) == kind


@pytest.mark.parametrize("is_back", [False, True])
def test_dated_end_is_forgotten_when_the_session_returns(gateway, is_back):
    gateway.ended_sessions.deleted(ClientDeleted(CLIENT, Deletion.UNSEEN, S), now_ns=NOW)
    gateway.ended_sessions.every_second(now_ns=NOW)
    if is_back:
        gateway.own(MOVED)
        gateway.ended_sessions.check(CLIENT)
    assert gateway.ended_sessions.has_any != is_back


def end_early(gateway, how):
    gateway.own(MOVED).installed.adopted_ns = NOW
    delete(gateway, how)


def test_early_end_applies_only_to_records_of_an_earlier_instance(gateway):
    end_early(gateway, Deletion.TERMINATED)
    assert not gateway.ended_sessions.end_returned(record_of(ME, 4), NOW)
    assert gateway.ended_sessions.end_returned(record_of(), NOW)


def test_early_shutdown_ends_no_record(gateway):
    end_early(gateway, Deletion.SHUTDOWN)
    assert not gateway.ended_sessions.end_returned(record_of(), NOW)


def test_early_timeout_of_a_gateway_that_is_cut_off_ends_no_record(gateway):
    gateway.pull_cable()
    end_early(gateway, Deletion.TIMEOUT)
    assert not gateway.ended_sessions.end_returned(record_of(), NOW)


@pytest.mark.parametrize(
    ("is_heard", "age_s", "kind"),
    [(False, 6, TERMINATED), (True, 6, ORDERED), (False, 4, None), (True, 4, None)],
)
def test_unexplained_deletion_counts_only_before_the_takeover(gateway, is_heard, age_s, kind):
    evidence = gateway.own(MOVED).evidence
    evidence.taken_over(record_of(), NOW - 5 * S)
    evidence.heard_ns = NOW if is_heard else None
    dated = DatedEnd(Ownership.of(record_of()), age_s * 1_000, is_unexplained=True)
    gateway.ended_sessions.hear(EndSessions(ends=(), dated=(dated,)), now_ns=NOW)
    end = gateway.ended.get(CLIENT)
    assert (end and end.kind) == kind


@pytest.mark.parametrize(("situation", "is_kept"), [("", False), ("missing", True)])
def test_termination_without_a_record_is_forgotten_after_a_minute_in_touch(gateway, situation, is_kept):
    arrange(gateway, situation)
    gateway.ended_sessions.found(TerminationsFound((STATE.ike_sa.spis,)), now_ns=NOW)
    for second in range(60):
        assert gateway.ended_sessions._early.may_have_ended(MOVED)
        gateway.ended_sessions.every_second(now_ns=NOW + second * S)
    assert gateway.ended_sessions._early.may_have_ended(MOVED) == is_kept
