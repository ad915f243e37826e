"""A client that speaks to a gateway which keeps a copy of its record: its owner is told."""

from ipaddress import IPv4Address
from random import Random
from types import SimpleNamespace

import pytest

from gossipsa.core.failover.state.states import State
from gossipsa.core.failover.switchover.stray_clients import StrayClients
from gossipsa.core.model.failover_messages import AnswerOffers, OfferAnswer, OfferOutcome
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.identifiers import BootId, ClientId, Endpoint, Epoch
from gossipsa.ikev2.message import peek_header
from gossipsa.ipsec.security_association import ClientState
from tests.client_states import make_client_state
from tests.core.failover.message_ids.test_expected_requests import EXPECTED, request, with_expected
from tests.core.failover.ownership.test_conflict import CLIENT, ME, OTHER, AllLive
from tests.core.failover.shared import make_shared

ELSEWHERE = Endpoint(IPv4Address("172.16.5.6"), 33_445)


class Keeper:
    """A replica of one client of OTHER, which waits for request EXPECTED."""

    def __init__(self) -> None:
        self.taken: set[ClientId] = set()
        self.served: set[ClientId] = set()
        shared = self.shared = make_shared(ME, peers=AllLive())
        self.outbox, self.store = shared.outbox, shared.store
        self.state = with_expected(make_client_state(Random(1), message_id_initiator=3), EXPECTED)
        self.keep(self.state, sequence=1)
        self.stray_clients = StrayClients(
            shared,
            coordinator=SimpleNamespace(
                state_of=lambda client: State.WAITING if client in self.taken else None
            ),
            connections=SimpleNamespace(claim_if_served=lambda record: record.client in self.served),
        )

    def keep(self, state: ClientState, *, sequence: int) -> None:
        """The owner puts a version of the record here."""
        record = ClientRecord(
            client=CLIENT,
            owner=OTHER,
            epoch=Epoch(1, BootId(bytes(16))),
            sequence=sequence,
            state=state,
            keys=(),
            replicas=(),
        )
        self.store.put(RecordCopy(record=record))

    def hear(self, message_id: int, *, is_response: bool = False, times: int = 1) -> list[object]:
        """What the owner is told after an empty message from the client's new address."""
        for _ in range(times):
            self.hear_data(request(self.state.ike_sa, message_id, is_response=is_response))
        assert all(to == OTHER for to, _ in self.outbox.messages)
        return [message for _, message in self.outbox.messages]

    def hear_data(self, data: bytes) -> None:
        self.stray_clients.hear(peek_header(data), data, ELSEWHERE)


@pytest.fixture
def keeper() -> Keeper:
    return Keeper()


@pytest.mark.parametrize("message_id", [EXPECTED - 1, EXPECTED, EXPECTED + 2])
def test_owner_is_told_of_a_client_that_asks_somebody_else(keeper: Keeper, message_id: int) -> None:
    """The answer to its last request may have been lost on the way."""
    answer = OfferAnswer(
        client=CLIENT,
        epoch=Epoch(1, BootId(bytes(16))),
        outcome=OfferOutcome.GAVE_UP,
        next_message_id=3,
        remote=ELSEWHERE,
    )
    assert keeper.hear(message_id) == [AnswerOffers(answers=(answer,))]


def test_path_probes_that_a_gateway_behind_a_partition_answers_cause_no_reclaim(keeper, monkeypatch):
    keeper.shared.isolation.gateway_failed("third", live=[OTHER], now_ns=0)
    monkeypatch.setattr(keeper.shared.peers, "is_live", lambda name: name != "third")
    for message_id in (EXPECTED, EXPECTED + 2, EXPECTED + 4):
        assert keeper.hear(message_id, times=2) == []
    assert keeper.hear(EXPECTED + 4)


@pytest.mark.parametrize("keeps_its_address", [False, True])
def test_path_probes_at_a_service_address_cause_no_reclaim(keeper, monkeypatch, keeps_its_address):
    if keeps_its_address:
        monkeypatch.setitem(globals(), "ELSEWHERE", keeper.state.ike_sa.remote)
    monkeypatch.setattr(keeper.stray_clients._advertised_addresses, "binds_clients", lambda _: True)
    assert keeper.hear(EXPECTED, times=2) == []
    assert keeper.hear(EXPECTED)


def test_request_that_was_answered_long_ago_is_a_replay(keeper: Keeper) -> None:
    assert keeper.hear(EXPECTED - 2) == []


def test_response_is_no_sign_of_a_stray_client(keeper: Keeper) -> None:
    assert keeper.hear(EXPECTED, is_response=True) == []


def test_forged_request_troubles_no_owner(keeper: Keeper) -> None:
    genuine = request(keeper.state.ike_sa, EXPECTED)
    keeper.hear_data(genuine[:-1] + bytes([genuine[-1] ^ 1]))
    assert keeper.outbox.messages == []


def test_client_that_is_being_taken_over_is_no_stray(keeper: Keeper) -> None:
    keeper.taken.add(CLIENT)
    assert keeper.hear(EXPECTED) == []


def test_client_that_is_served_here_under_another_id_is_no_stray(keeper: Keeper) -> None:
    keeper.served.add(CLIENT)
    assert keeper.hear(EXPECTED) == []


def test_client_whose_record_is_gone_is_a_stranger(keeper: Keeper) -> None:
    keeper.store.take(CLIENT)
    assert keeper.hear(EXPECTED) == []


def test_client_is_known_by_its_latest_ike_sa(keeper: Keeper) -> None:
    rekeyed = with_expected(make_client_state(Random(2)), EXPECTED)
    keeper.keep(rekeyed, sequence=2)
    assert keeper.hear(EXPECTED) == []
    keeper.state = rekeyed
    assert len(keeper.hear(EXPECTED)) == 1
