"""A gateway with very many clients starts anew: it takes them up some at a time, and nobody can tell."""

from collections.abc import Sequence
from itertools import chain

import msgspec
import pytest

from gossipsa.core.failover.recovery.adoption import LOOKED_AT_AT_ONCE, SETTLED_AT_ONCE
from gossipsa.core.model import inputs
from gossipsa.core.model.effects import AdoptClients, Effect, RemoveClient, Report, RestoreClient
from gossipsa.core.model.failover_messages import AnnounceOwnership, Claim, ClientClaim, Ownership
from gossipsa.core.model.inputs import (
    ClientChanged,
    ClientDeleted,
    ClientsAdopted,
    IkeDaemonStarted,
    PacketLimitReached,
)
from gossipsa.core.model.record import ClientRecord, received_by
from gossipsa.core.model.replication_messages import ReturnRecords
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.model.shards import SHARD_COUNT
from gossipsa.core.replication.store import key_ids
from gossipsa.identifiers import BootId, Epoch, GatewayInstance
from gossipsa.ipsec.security_association import Identity, SaCounters
from tests.client_states import after_a_rekey, after_a_request
from tests.hostile.rig import OWN, SECOND, Rig
from tests.hostile.test_misbehaving_gateway import client_of, make_record, put

CLIENTS = 5 * SETTLED_AT_ONCE
BEFORE = GatewayInstance(OWN, BootId(bytes(16)))


class Anew(Rig):
    """A gateway that has just started, and what it wants done, by input."""

    def __init__(self, inherited=()) -> None:
        self.steps: list[tuple[Effect, ...]] = []
        super().__init__(inherited=tuple(inherited))
        self.join()

    def feed(self, event: inputs.Input) -> tuple[Effect, ...]:
        effects = super().feed(event)
        self.steps.append(effects)
        return effects

    def get_back(self, records: Sequence[ClientRecord]) -> AdoptClients:
        """All records come; the driver is asked for their clients."""
        keeper, *others = self.others.values()
        for start in range(0, len(records), 50):
            self.say(keeper, ReturnRecords(records=tuple(records[start : start + 50]), last=False))
        for other in (keeper, *others):
            self.say(other, ReturnRecords(records=(), last=True, following=SHARD_COUNT))
        self.pass_time(2 * SECOND)
        asked = (effect for step in self.steps for effect in step if isinstance(effect, AdoptClients))
        (question,) = (each for each in asked if each.clients)
        return question

    def settled(self) -> list[int]:
        """How many clients were adopted or released by each input."""
        return [
            sum(
                isinstance(each, Report) and each.event in ("client-adopted", "client-released")
                for each in step
            )
            for step in self.steps
        ]

    def owned(self) -> dict[str, str]:
        """Own clients and their epochs."""
        clients = self.core.status(now_ns=self.now_ns).clients
        return {client.client: client.epoch for client in clients if client.role == "owner"}


@pytest.fixture
def records() -> list[ClientRecord]:
    return [make_record(BEFORE, number) for number in range(CLIENTS)]


@pytest.fixture
def anew(records: list[ClientRecord]) -> Anew:
    """One that has the first of many clients, and is told that all are there."""
    anew = Anew()
    anew.get_back(records)
    anew.steps.clear()
    anew.feed(ClientsAdopted(clients=tuple(record.client for record in records), absent=(), counters=()))
    # Answers to probes that fall due meanwhile are inputs too.
    assert [count for count in anew.settled() if count] == [SETTLED_AT_ONCE]
    return anew


def test_clients_are_taken_up_step_by_step_and_all_of_them(anew: Anew) -> None:
    anew.pass_time(SECOND)
    assert max(anew.settled()) == SETTLED_AT_ONCE
    assert sum(anew.settled()) == CLIENTS
    assert set(anew.owned()) == {client_of(number).hex() for number in range(CLIENTS)}


def test_those_that_are_gone_are_released_step_by_step(records: list[ClientRecord]) -> None:
    anew = Anew()
    anew.get_back(records)
    anew.steps.clear()
    anew.feed(ClientsAdopted(clients=(), absent=tuple(record.client for record in records), counters=()))
    anew.pass_time(SECOND)
    assert max(anew.settled()) == SETTLED_AT_ONCE
    assert sum(anew.settled()) == CLIENTS
    assert anew.owned() == {}


def test_more_records_than_are_looked_at_in_one_run_make_one_question() -> None:
    anew = Anew()
    records = [make_record(BEFORE, number) for number in range(LOOKED_AT_AT_ONCE + 1)]
    assert [client for client, _ in anew.get_back(records).clients] == [record.client for record in records]


def test_client_that_changes_before_its_turn_is_adopted_first(
    anew: Anew, records: list[ClientRecord]
) -> None:
    """It would become a new client, of epoch 1."""
    last = records[-1]
    anew.steps.clear()
    anew.feed(ClientChanged(client=last.client, state=after_a_request(last.state)))
    assert anew.settled() == [1]
    assert "client-connected" not in anew.reports
    assert anew.owned()[last.client.hex()].startswith(f"{last.epoch.counter + 1}.")


def test_client_that_changes_before_the_driver_tells_of_it_is_adopted_first(
    records: list[ClientRecord],
) -> None:
    """The driver tells of very many part by part, and the IKE daemon does not wait for it."""
    anew = Anew()
    anew.get_back(records)
    one, other = records[:2]
    for record in (one, other):
        anew.feed(ClientChanged(client=record.client, state=after_a_request(record.state)))
    assert "client-connected" not in anew.reports
    anew.feed(ClientsAdopted(clients=(one.client,), absent=(other.client,), counters=()))
    assert anew.owned() == {one.client.hex(): anew.owned()[one.client.hex()]}
    assert anew.reports["client-adopted"] == 2


def _named(record: ClientRecord) -> ClientRecord:
    """The same client with an identity, as every real one has."""
    ike_sa = msgspec.structs.replace(record.state.ike_sa, remote_identity=Identity(11, b"carol"))
    return msgspec.structs.replace(record, state=msgspec.structs.replace(record.state, ike_sas=(ike_sa,)))


def test_client_that_was_told_of_under_a_new_id_meanwhile_is_owned_once(records: list[ClientRecord]) -> None:
    """Replicas may have lanes of its present key under the new id: nobody gets them a second time."""
    anew = Anew()
    record = _named(records[0])
    anew.get_back([record])
    rekeyed = after_a_rekey(record.state)
    anew.feed(ClientChanged(client=client_of(CLIENTS), state=rekeyed))
    replicator, ledger = anew.core._clients._parts.replicator, anew.core._clients._parts.replicator._ledger
    assert record.client not in replicator
    anew.feed(ClientsAdopted(clients=(record.client,), absent=(), counters=()))
    anew.feed(ClientChanged(client=record.client, state=after_a_request(rekeyed)))
    assert list(anew.owned()) == [record.client.hex()]
    owned = replicator.get(record.client)
    assert owned is not None
    assert not any(ledger.book(key).held for key in key_ids(owned.record))
    assert replicator.keys_to_replace(owned.record) == tuple(key.outbound_spi for key in owned.record.keys)


def test_client_that_goes_before_its_turn_does_not_come_back(anew: Anew, records: list[ClientRecord]) -> None:
    anew.feed(ClientDeleted(client=records[-1].client))
    anew.pass_time(SECOND)
    assert anew.reports["client-gone"] == 1
    assert set(anew.owned()) == {record.client.hex() for record in records[:-1]}


def test_client_that_obeyed_another_gateway_since_is_not_adopted(records: list[ClientRecord]) -> None:
    """Its taker's copy comes while the driver looks for the client, whose SAs are here still."""
    anew = Anew()
    left, stayed = records[:2]
    anew.get_back([left, stayed])
    standby = next(iter(anew.others.values())).instance
    last_confirmed = SentRequest(spis=left.state.ike_sa.spis, message_id=7)
    taken = left.succeeded_by(standby.gateway, Epoch(2, standby.boot))
    anew.say(anew.others[standby.gateway], put(msgspec.structs.replace(taken, last_redirect=last_confirmed)))
    anew.steps.clear()
    anew.feed(ClientsAdopted(clients=(left.client, stayed.client), absent=(), counters=()))
    assert list(anew.owned()) == [stayed.client.hex()]
    (effects,) = anew.steps
    assert [each.client for each in effects if isinstance(each, RemoveClient)] == [left.client]


def test_claim_of_a_client_before_its_turn_meets_its_owner(anew: Anew, records: list[ClientRecord]) -> None:
    standby = next(iter(anew.others.values()))
    claimed = ClientClaim(client=records[-1].client, epoch=Epoch(1, standby.boot), ceilings=())
    anew.steps.clear()
    anew.say(standby, Claim(owner=OWN, claims=(claimed,)))
    assert sum(anew.settled()) == 1
    assert records[-1].client.hex() in anew.owned()


def test_client_that_somebody_else_owns_is_given_up_before_its_turn(
    anew: Anew, records: list[ClientRecord]
) -> None:
    standby = next(iter(anew.others.values()))
    ownership = Ownership(client=records[-1].client, owner=standby.name, epoch=Epoch(9, standby.boot))
    anew.say(standby, AnnounceOwnership(ownerships=(ownership,)))
    anew.pass_time(SECOND)
    assert set(anew.owned()) == {record.client.hex() for record in records[:-1]}


def test_limit_of_a_client_before_its_turn_makes_it_rekey(anew: Anew, records: list[ClientRecord]) -> None:
    state = records[-1].state
    anew.feed(
        PacketLimitReached(
            outbound_spi=state.children[0].outbound_spi, destination=state.ike_sa.remote.address, hard=False
        )
    )
    assert anew.reports["fence-near"] == 1


def test_all_clients_are_put_back_into_an_ike_daemon_that_dies_meanwhile(
    anew: Anew, records: list[ClientRecord]
) -> None:
    anew.feed(IkeDaemonStarted(resumed=True))
    anew.steps.clear()
    anew.feed(IkeDaemonStarted(resumed=False))
    anew.pass_time(SECOND)
    restored = [[each.client for each in step if isinstance(each, RestoreClient)] for step in anew.steps]
    assert 0 < max(map(len, restored)) < CLIENTS
    assert sorted(chain.from_iterable(restored)) == sorted(record.client for record in records)


def test_numbers_come_with_their_client(records: list[ClientRecord]) -> None:
    anew = Anew()
    anew.get_back(records)
    numbers = tuple(
        SaCounters(outbound_spi=child.outbound_spi, inbound_spi=child.inbound_spi, sent=7, received=number)
        for number, record in enumerate(records)
        for child in record.state.children
    )
    anew.feed(ClientsAdopted(clients=tuple(record.client for record in records), absent=(), counters=numbers))
    anew.pass_time(SECOND)
    replicator = anew.core._clients._parts.replicator
    assert [received_by(replicator.get(record.client).record.counters) for record in records] == list(
        range(CLIENTS)
    )
