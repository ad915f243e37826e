"""Whose turn it is to go on with the clients of a dead gateway."""

from random import Random
from unittest.mock import patch

from hypothesis import given
from hypothesis import strategies as st

from gossipsa.core.failover.takeover import priority as turns
from gossipsa.core.failover.takeover.priority import PendingTakeovers, TakeoverPriority
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.identifiers import BootId, ClientId, Epoch, GatewayInstance, GatewayName
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared

ME = GatewayInstance(GatewayName("me"), BootId(bytes(16)))
NEARER = GatewayInstance(GatewayName("nearer"), BootId(bytes(16)))
OWNER = GatewayInstance(GatewayName("owner"), BootId(bytes([1]) * 16))
SECOND = 10**9


class NearerLives(AllLive):
    """It is in the boot that the records name."""

    def instance(self, name: GatewayName) -> GatewayInstance | None:
        return NEARER if name == NEARER.gateway else None


class Replica:
    """Has the copies of clients: those with an even number are its own to take."""

    def __init__(self, clients: int) -> None:
        shared = make_shared(ME, peers=NearerLives())
        self.store = shared.store
        self.turns = TakeoverPriority(shared)
        self.clients = [ClientId(number.to_bytes(16, "big")) for number in range(clients)]
        for number, client in enumerate(self.clients):
            record = ClientRecord(
                client=client,
                owner=OWNER.gateway,
                epoch=Epoch(1, OWNER.boot),
                sequence=1,
                state=make_client_state(Random(number)),
                keys=(),
                replicas=(NEARER, ME) if number % 2 else (ME, NEARER),
            )
            shared.store.put(RecordCopy(record=record))
        self.unbegun = PendingTakeovers(OWNER.gateway, store=shared.store, priority=self.turns)
        self.unbegun.add(self.clients)


def test_the_most_active_of_our_own_are_first_and_the_others_have_their_time() -> None:
    replica = Replica(6)
    assert list(replica.unbegun.take(2, now_ns=0)) == [replica.clients[4], replica.clients[2]]
    assert list(replica.unbegun.take(64, now_ns=0)) == [replica.clients[0]]
    due_ns = replica.unbegun.next_due_ns()
    assert due_ns is not None
    assert list(replica.unbegun.take(64, now_ns=due_ns - 1)) == []
    assert list(replica.unbegun.take(64, now_ns=due_ns)) == [replica.clients[number] for number in (5, 3, 1)]
    assert not replica.unbegun
    assert replica.unbegun.next_due_ns() is None


def test_whoever_is_at_work_keeps_all_of_its_clients_and_what_it_leaves_is_taken() -> None:
    replica = Replica(8)
    taken = list(replica.unbegun.take(64, now_ns=0))
    for now_ns in range(0, 10 * SECOND, SECOND // 5):
        replica.turns.claimed(OWNER.gateway, by=NEARER.gateway, now_ns=now_ns)
        taken += replica.unbegun.take(1, now_ns=now_ns)
    assert len(taken) == 4
    taken += replica.unbegun.take(1, now_ns=11 * SECOND)
    assert len(taken) == 5
    replica.turns.claimed(OWNER.gateway, by=NEARER.gateway, now_ns=11 * SECOND)
    assert list(replica.unbegun.take(64, now_ns=11 * SECOND)) == []


def test_whoever_takes_very_many_keeps_them_though_its_claims_come_seconds_apart() -> None:
    few, many = Replica(8), Replica(600)
    for replica in (few, many):
        replica.turns.claimed(OWNER.gateway, by=NEARER.gateway, now_ns=0)
    assert few.turns.nearer_at_work_until_ns(OWNER.gateway, (NEARER, ME)) < SECOND
    assert 2 * SECOND < many.turns.nearer_at_work_until_ns(OWNER.gateway, (NEARER, ME)) < 5 * SECOND


@given(at_once=st.integers(1, 12), gone=st.sets(st.integers(0, 19)), anew_after=st.integers(0, 30))
def test_clients_that_are_put_in_order_some_at_a_time_come_as_if_it_was_done_at_once(
    at_once: int, gone: set[int], anew_after: int
) -> None:
    replica = Replica(20)
    taken = []
    with patch.object(turns, "_ORDERED_AT_ONCE", at_once):
        for step in range(200):
            if step == 1:
                for number in gone:
                    replica.store.drop(replica.clients[number], Epoch(1, OWNER.boot))
            if step == anew_after:
                replica.unbegun.reorder()
            assert bool(replica.unbegun) == (replica.unbegun.next_due_ns() is not None)
            taken += replica.unbegun.take(min(step, 3), now_ns=step * SECOND // 50)
    left = [number for number in reversed(range(20)) if number not in gone]
    numbers = list(map(replica.clients.index, taken))
    assert sorted(numbers, reverse=True) == left
    for whose in (0, 1):
        assert [each for each in numbers if each % 2 == whose] == [each for each in left if each % 2 == whose]
    assert not replica.unbegun


def test_a_rival_with_many_claims_makes_progress_while_the_copies_of_the_dead_owner_dwindle() -> None:
    replica = Replica(turns.SHARED_MIN + 3)

    def is_progressing(at_s, *, gained=()):
        for client in gained:
            replica.store.take(client)
        return replica.turns.is_progressing(OWNER.gateway, now_ns=at_s * SECOND)

    assert not is_progressing(0)
    replica.turns.claimed(OWNER.gateway, by=NEARER.gateway, now_ns=0)
    assert not is_progressing(1)
    assert is_progressing(30, gained=replica.clients[:1])
    assert is_progressing(40)
    assert not is_progressing(60)
    assert is_progressing(90, gained=replica.clients[1:2])
    assert not is_progressing(91, gained=replica.clients[2:3])
