"""The record of a silent client without an owner stays replicated, for a limited time."""

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.model.failover_messages import AnnounceOwnership, EntrustRecord
from gossipsa.core.model.replication_messages import ReturnRecords
from gossipsa.core.replication.store import RecordStore
from gossipsa.ipsec.security_association import Identity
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
    record_of,
    state_of,
)


def entrust(gateway, record=None, *, is_released=True, remaining_s=60, sender=REPLICA):
    message = EntrustRecord(record or record_of(replicas=(REPLICA, ME)), is_released, remaining_s)
    gateway.custody.hear(sender, message, now_ns=NOW)
    return gateway.custody.has(CLIENT)


def review(gateway, after_s=2):
    gateway.custody.review(now_ns=NOW + after_s * S)
    return gateway.sent(EntrustRecord)


def last_replica(**options):
    gateway = OneGateway("", **options)
    gateway.peers.fail(REPLICA)
    return gateway, gateway.redirect()


def test_last_replica_entrusts_its_copy_and_then_lanes_and_repeats_that():
    gateway, _ = last_replica()
    assert not review(gateway, 1)
    record = replace(gateway.store.get(CLIENT), replicas=(ME, SPARE))
    assert review(gateway) == {SPARE: EntrustRecord(record, False, 3_600)}
    key = (CLIENT, record.keys[0].outbound_spi, OWNER)
    lanes = gateway.lane_sharing._count(key)
    assert not review(gateway, 3)
    assert gateway.lane_sharing._count(key) < lanes
    assert review(gateway, 32) == {SPARE: EntrustRecord(record, False, 3_570)}
    assert review(gateway, 4_000)[SPARE].remaining_s == 0


@pytest.mark.parametrize("fact", ["consented", "is_from_ticket", "over", "may_have_ended", "deferred_ns"])
def test_record_that_is_served_or_probably_stale_is_not_spread(fact):
    gateway, context = last_replica()
    setattr(context.attempt, fact, 1)
    assert not review(gateway)


@pytest.mark.parametrize("replicas", [0, 1])
def test_keys_are_spread_only_if_replication_is_on(replicas):
    assert len(review(last_replica(replicas=replicas)[0])) == replicas


def test_draining_gateway_gets_no_copy():
    gateway, _ = last_replica()
    gateway.peers.draining.add(SPARE.gateway)
    assert not review(gateway)


def test_draining_or_restarted_replica_does_not_count():
    gateway = OneGateway("")
    gateway.redirect()
    assert not review(gateway)
    successor = gateway.peers.restart(REPLICA)
    assert list(review(gateway)) == [successor]
    gateway.peers.draining.add(REPLICA.gateway)
    assert list(review(gateway)) == [SPARE]


def test_configured_number_of_copies_is_restored():
    gateway = OneGateway("", replicas=3)
    gateway.redirect()
    assert list(review(gateway)) == [SPARE]


def test_holder_of_the_address_gets_a_copy_although_there_are_enough():
    gateway = OneGateway("route")
    gateway.lose_address()
    entrust(gateway)
    assert review(gateway)[SPARE].is_released


def test_restarted_owner_gets_its_record_back_instead():
    gateway, _ = last_replica()
    owner = gateway.peers.restart(OWNER)
    assert not review(gateway)
    assert list(gateway.sent(ReturnRecords)) == [owner]


def test_takeover_that_has_not_tried_the_client_entrusts_nothing():
    gateway = OneGateway("")
    gateway.peers.fail(OWNER)
    gateway.keep(record_of(replicas=(ME,)))
    gateway.contexts.begin_takeover(CLIENT, TakeoverAttempt.of(record_of()), now_ns=NOW)
    assert not review(gateway)


@pytest.mark.parametrize(("remaining_s", "kept_s"), [(60, 60), (10**6, 3_600)])
def test_entrusted_copy_is_taken_over_until_its_time_is_up(remaining_s, kept_s):
    gateway = OneGateway()
    assert entrust(gateway, remaining_s=remaining_s)
    assert CLIENT in gateway.shared.entrusted
    review(gateway, kept_s - 1)
    assert gateway.contexts.single_takeover(CLIENT).attempt.released
    review(gateway, kept_s)
    assert CLIENT not in gateway.store
    review(gateway, kept_s)
    assert not gateway.custody.has(CLIENT)


@pytest.mark.parametrize("has_owner", [False, True])
def test_copy_outlasts_its_takeover_only_if_an_owner_has_replaced_it(has_owner):
    gateway = OneGateway()
    entrust(gateway)
    gateway.takeovers.superseded(CLIENT, None, now_ns=NOW)
    if has_owner:
        gateway.keep(record_of(SPARE, 3))
    review(gateway)
    assert (CLIENT in gateway.store) == has_owner


def test_client_of_a_live_owner_is_not_accepted():
    gateway = OneGateway()
    assert not entrust(gateway, is_released=False)
    gateway.peers.fail(OWNER)
    assert entrust(gateway, is_released=False)
    assert not gateway.contexts.single_takeover(CLIENT).attempt.released


@pytest.mark.parametrize(
    "record", [record_of(ME), record_of(replicas=(REPLICA,))], ids=["own", "misdirected"]
)
def test_outdated_message_is_not_accepted(record):
    assert not entrust(OneGateway(), record)


def test_full_store_accepts_nothing(monkeypatch):
    monkeypatch.setattr(RecordStore, "_fits", lambda *_: False)
    assert not entrust(OneGateway())


def test_known_client_gets_no_second_takeover():
    gateway = OneGateway()
    gateway.keep(record_of())
    assert not entrust(gateway)
    gateway.redirect()
    gateway.takeovers.drop_copy(CLIENT, record_of().epoch, now_ns=NOW)
    assert not entrust(gateway)


def test_owner_answers_with_its_ownership():
    gateway = OneGateway()
    gateway.own()
    assert not entrust(gateway)
    gateway.announcer.flush(now_ns=NOW)
    assert list(gateway.sent(AnnounceOwnership)) == [REPLICA]


@pytest.mark.parametrize("obstacle", ["", "restarted", "forwarded", "other IKE_SA"])
def test_record_is_forwarded_once_to_the_owner_of_its_twin(obstacle):
    gateway = OneGateway()
    user = {"remote_identity": Identity(2, b"alice"), "virtual_addresses": STATE.ike_sa.virtual_addresses}
    gateway.keep(
        record_of(SPARE, client=OTHER, state=state_of(2 if obstacle == "other IKE_SA" else 1, **user))
    )
    if obstacle == "restarted":
        gateway.peers.restart(SPARE)
    record = record_of(state=state_of(**user), replicas=(REPLICA, ME))
    assert entrust(gateway, record, sender=OWNER if obstacle == "forwarded" else REPLICA)
    assert list(gateway.sent(EntrustRecord)) == ([] if obstacle else [SPARE])


def test_entrusted_copy_of_a_replaced_connection_is_not_passed_on():
    gateway = OneGateway()
    entrust(gateway, record_of(replicas=(ME,)))
    gateway.peers.fail(OWNER)
    gateway.contexts.single_takeover(CLIENT).attempt.defer_install(NOW)
    assert not review(gateway)


def test_every_client_gets_its_turn(monkeypatch):
    monkeypatch.setattr("gossipsa.core.failover.ownership.custody._REVIEWED_AT_ONCE", 1)
    gateway, _ = last_replica()
    gateway.redirect(record_of(client=OTHER, state=state_of(2)))
    assert {review(gateway)[SPARE].record.client for _ in range(2)} == {CLIENT, OTHER}
