"""A former owner keeps the last copy until another charon has the client (rule R15)."""

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.states import State
from gossipsa.core.model.failover_messages import AnnounceOwnership, AskImports, Ownership, TellImports
from gossipsa.core.model.replication_messages import (
    AcknowledgeRecords,
    PutRecords,
    RecordVersion,
    ReleaseRecords,
)
from gossipsa.core.swim.messages import MemberState
from gossipsa.identifiers import Epoch
from gossipsa.ipsec.lanes import LANE_COUNT, ROUND_PACKETS
from gossipsa.ipsec.security_association import SaCounters
from tests.core.failover.one_gateway import (
    ADDRESS,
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
)
from tests.core.known_members import KnownMembers

OURS = record_of(ME, replicas=(REPLICA, OWNER))
ASKED = (RecordVersion.of(OURS),)
LATER = (RecordVersion.of(record_of(REPLICA, 3)),)
SPI = OURS.keys[0].outbound_spi


def switched_over(by="", record=OURS):
    gateway = OneGateway(by)
    gateway.departures.switched_over(record, Rival(REPLICA.gateway, LATER[0].epoch), NOW)
    return gateway


def released(by="", record=OURS):
    gateway = OneGateway(by)
    if by:
        gateway.lose_address()
    gateway.ledger.create((CLIENT, SPI, ME))
    gateway.replicator.release(CLIENT)
    gateway.takeovers.stand_by(record, now_ns=NOW)
    return gateway


def review(gateway, after_s=1):
    gateway.departures.tick(now_ns=NOW + int(after_s * S))
    return gateway.sent(AskImports)


def answer(gateway, sender, *, imported=(), unknown=()):
    gateway.departures.hear_answer(sender, TellImports(imported=imported, unknown=unknown), now_ns=NOW)


def test_drain_waits_until_the_successor_has_imported_the_client():
    gateway = switched_over()
    assert not review(gateway, 0.05)
    assert review(gateway, 0.1) == {REPLICA: AskImports(versions=ASKED)}
    assert not review(gateway, 0.15)
    answer(gateway, REPLICA, imported=LATER, unknown=LATER)
    assert gateway.departures.has_unconfirmed()
    assert gateway.service_addresses.failed_moves.has_group_departures(ADDRESS)
    assert CLIENT in gateway.lane_sharing._held_back
    answer(gateway, REPLICA, imported=ASKED * 2)
    assert not gateway.departures.is_unconfirmed(CLIENT)
    assert not gateway.shared.departures.has_any_at(ADDRESS)
    assert CLIENT not in gateway.lane_sharing._held_back
    assert not review(gateway)
    assert gateway.departures.next_deadline_ns() is None


def test_only_the_successor_itself_can_say_that_the_session_is_over():
    gateway = released()
    gateway.shared.departures.succeeded(CLIENT, Rival(SPARE.gateway, Epoch(3, SPARE.boot)))
    for other in (REPLICA, OWNER, gateway.peers.restart(SPARE)):
        answer(gateway, other, unknown=ASKED)
    assert CLIENT in gateway.shared.departures
    assert CLIENT in gateway.store
    answer(gateway, SPARE, unknown=ASKED)
    assert not gateway.shared.departures


@pytest.mark.parametrize(("counter", "is_released"), [(1, True), (3, False)])
def test_only_a_later_owners_announcement_ends_a_release(counter, is_released):
    gateway = released()
    announcement = AnnounceOwnership(ownerships=(Ownership.of(record_of(SPARE, counter)),))
    gateway.stored_copies.hear_announcement(SPARE, announcement, now_ns=NOW)
    assert gateway.replicator.is_released(CLIENT) == is_released


def test_earlier_owner_is_no_successor():
    gateway = released()
    for client in (CLIENT, OTHER):
        gateway.shared.departures.succeeded(client, Rival(SPARE.gateway, Epoch(1, SPARE.boot)))
    assert set(review(gateway)) == {REPLICA, OWNER}
    assert gateway.departures.has_unconfirmed()


def test_record_is_kept_for_a_limited_time():
    gateway = switched_over()
    assert review(gateway)
    assert gateway.departures.has_unconfirmed()
    review(gateway, 3_599)
    assert gateway.shared.departures
    review(gateway, 3_600)
    assert not gateway.shared.departures


def test_departure_ends_when_the_client_is_back():
    gateway = switched_over()
    gateway.own()
    assert not gateway.departures.has_unconfirmed()
    review(gateway)
    assert not gateway.shared.departures


@pytest.mark.parametrize("lose", [KnownMembers.fail, KnownMembers.restart])
def test_record_of_a_lost_successor_returns_with_the_last_counters(lose):
    gateway = switched_over(record=replace(OURS, replicas=(OWNER,)))
    counters = (SaCounters(outbound_spi=SPI, inbound_spi=STATE.children[0].inbound_spi, sent=5, received=7),)
    for client in (CLIENT, OTHER):
        gateway.departures.removed(client, counters)
    lose(gateway.peers, REPLICA)
    review(gateway)
    assert gateway.store.get(CLIENT) == OURS.with_counters(counters)
    assert gateway.coordinator.state_of(CLIENT) is State.WAITING
    gateway.departures.end_all()
    assert not gateway.shared.departures.has_any_at(ADDRESS)


def test_suspected_successor_keeps_the_client():
    gateway = switched_over()
    gateway.peers.states[REPLICA.gateway] = MemberState.SUSPECT
    assert list(review(gateway)) == [REPLICA]


def test_client_does_not_return_before_its_old_sas_are_removed():
    gateway = switched_over()
    installed = gateway.contexts.open(CLIENT).installed
    installed.successor = Rival(REPLICA.gateway, LATER[0].epoch)
    gateway.peers.fail(REPLICA)
    review(gateway)
    assert CLIENT not in gateway.store
    installed.removed(())
    review(gateway, 2)
    assert CLIENT in gateway.store


def test_copy_from_a_lost_successor_is_not_treated_as_our_own():
    gateway, theirs = switched_over("lan"), record_of(REPLICA, 3)
    gateway.lose_address()
    gateway.keep(theirs)
    gateway.peers.fail(REPLICA)
    review(gateway)
    for each in (REPLICA, OWNER, SPARE):
        answer(gateway, each, unknown=ASKED)
    assert set(review(gateway, 2)) == {OWNER, SPARE}
    assert gateway.store.get(CLIENT) == theirs
    assert not gateway.replicator.is_released(CLIENT)


@pytest.mark.parametrize(
    ("by", "lose", "after_s", "waits"),
    [
        ("lan", KnownMembers.fail, 1, False),
        ("", KnownMembers.fail, 2, False),
        ("", KnownMembers.restart, 2, True),
    ],
)
def test_last_standby_hurries_unless_the_successor_may_recover_the_client(by, lose, after_s, waits):
    gateway = switched_over(by, replace(OURS, replicas=(REPLICA,)))
    lose(gateway.peers, REPLICA)
    review(gateway)
    gateway.tick(after_s * S)
    assert (gateway.coordinator.state_of(CLIENT) is State.WAITING) == waits


def test_last_copy_outlasts_the_wait_for_the_replicas():
    gateway = released()
    gateway.tick(600 * S)
    assert CLIENT in gateway.store


def test_last_copy_is_dropped_once_all_replicas_have_dropped_theirs():
    gateway = released()
    answer(gateway, REPLICA, unknown=ASKED * 2)
    assert gateway.store.get(CLIENT) == replace(OURS, replicas=(OWNER,), sequence=2)
    for each in (OWNER, SPARE):
        answer(gateway, each, unknown=ASKED)
    assert CLIENT not in gateway.store
    review(gateway)
    assert not gateway.shared.departures


@pytest.mark.parametrize("replicas", [(), (REPLICA,)])
def test_gateway_that_never_had_the_record_cannot_end_the_session(replicas):
    gateway = released(record=replace(OURS, replicas=replicas))
    answer(gateway, gateway.peers.restart(REPLICA), unknown=ASKED)
    gateway.tick(S)
    assert CLIENT in gateway.store
    assert gateway.coordinator.state_of(CLIENT) not in (None, State.WAITING)


def test_holder_without_a_record_gets_it_with_higher_numbers_and_then_the_release():
    gateway = released("lan")
    gateway.peers.fail(OWNER)
    assert set(review(gateway)) == {REPLICA, SPARE}
    review(gateway, 5)
    assert not gateway.sent(PutRecords)
    answer(gateway, SPARE, unknown=ASKED)
    for after_s in (6, 7):
        review(gateway, after_s)
        record = gateway.sent(PutRecords)[SPARE].copies[0].record
        assert (record.replicas, record.ceiling_of(SPI)) == (
            (SPARE, REPLICA),
            OURS.ceiling_of(SPI) + ROUND_PACKETS,
        )
    stored = AcknowledgeRecords(versions=(RecordVersion.of(record),))
    gateway.departures.hear_acknowledgement(REPLICA, stored)
    assert not gateway.sent(ReleaseRecords)
    gateway.departures.hear_acknowledgement(SPARE, stored)
    assert gateway.sent(ReleaseRecords) == {SPARE: ReleaseRecords(versions=stored.versions)}
    assert gateway.lane_sharing._count((CLIENT, SPI, ME)) < LANE_COUNT
    assert SPARE.gateway in gateway.replicator._released_to
    # The holder has now had the record, so it lacks it only if the session has ended.
    answer(gateway, SPARE, unknown=ASKED)
    review(gateway, 8)
    assert not gateway.sent(PutRecords)


def test_every_departure_gets_its_turn(monkeypatch):
    monkeypatch.setattr("gossipsa.core.failover.recovery.departures._REVIEWED_AT_ONCE", 1)
    gateway = switched_over()
    gateway.departures.switched_over(
        replace(OURS, client=OTHER), Rival(SPARE.gateway, Epoch(3, SPARE.boot)), NOW
    )
    assert [list(review(gateway, after_s)) for after_s in (0.1, 1, 6, 6.5)] == [[], [REPLICA], [SPARE], []]
