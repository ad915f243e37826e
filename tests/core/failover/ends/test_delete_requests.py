"""The DELETE of a terminated session reaches its client, and no client that lives on elsewhere."""

from ipaddress import ip_address

import pytest

from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.ends import DelegateDelete, EndKind, EndSessions, SessionEnd
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.core.model.inputs import ClientDeleted, Deletion
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.identifiers import Endpoint, Epoch
from gossipsa.ikev2.message import Message, open_message, peek_header, seal_message
from gossipsa.ikev2.payloads import Delete
from gossipsa.ikev2.registry import ProtocolId
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import MESSAGE_ID_MAX
from tests.core.failover.one_gateway import (
    CLIENT,
    ELSEWHERE,
    MS,
    NOW,
    SPARE,
    STATE,
    OneGateway,
    S,
    record_of,
    state_of,
)

IKE_SA = STATE.ike_sa


def end(gateway, kind=EndKind.TERMINATED):
    last = None if kind is EndKind.ORDERED else Ownership.of(record_of())
    gateway.ended_sessions.hear(EndSessions(ends=(SessionEnd(CLIENT, kind, last),)), now_ns=NOW)


def ended(kind=EndKind.TERMINATED, **fields):
    gateway = OneGateway()
    gateway.keep(record_of(**fields))
    end(gateway, kind)
    return gateway


def sent(gateway, after_s=1):
    gateway.delete_requests.tick(now_ns=NOW + after_s * S)
    return gateway.done(SendIke)


@pytest.mark.parametrize(
    ("kind", "fields", "ids"),
    [
        (EndKind.TERMINATED, {}, range(7, 11)),
        (EndKind.ORDERED, {}, range(7, 14)),
        (EndKind.TERMINATED, {"first_untaken": SentRequest(spis=IKE_SA.spis, message_id=1)}, range(11)),
        (
            EndKind.TERMINATED,
            {"first_untaken": SentRequest(spis=state_of(2).ike_sa.spis, message_id=1)},
            range(7, 11),
        ),
        (
            EndKind.ORDERED,
            {"state": state_of(message_id_initiator=MESSAGE_ID_MAX)},
            range(MESSAGE_ID_MAX - 3, MESSAGE_ID_MAX + 1),
        ),
    ],
)
def test_only_an_order_uses_message_ids_that_a_later_owner_could_have_reached(kind, fields, ids):
    requests = [open_message(each.data, ike_keys_of(IKE_SA)) for each in sent(ended(kind, **fields))]
    assert sorted(each.message_id for each in requests) == list(ids)
    assert all(each.payloads == (Delete(protocol=ProtocolId.IKE),) for each in requests)


def test_owner_that_has_terminated_a_session_uses_no_later_message_id():
    gateway = OneGateway("")
    gateway.own().note_heard_at(ELSEWHERE)
    gateway.ended_sessions.deleted(
        ClientDeleted(CLIENT, Deletion.TERMINATED, has_sent_delete=True), now_ns=NOW
    )
    requests = sent(gateway)
    assert max(peek_header(each.data).message_id for each in requests) == IKE_SA.message_id_initiator
    assert {each.destination for each in requests} == {ELSEWHERE}


def test_delete_is_repeated_as_long_as_charon_would():
    gateway = ended()
    gateway.delete_requests.begin(record_of(), may_be_ahead=False, now_ns=NOW + 100 * S)
    assert gateway.delete_requests.next_deadline_ns() == NOW + 300 * MS
    assert [at for at in (0, 1, 2, 5, 161, 165, 169) if sent(gateway, at)] == [1, 5, 161, 165]
    assert gateway.delete_requests.next_deadline_ns() is None


@pytest.mark.parametrize(
    "change",
    [
        OneGateway.pull_cable,
        OneGateway.lose_address,
        lambda gateway: gateway.ended.retract(gateway.ended.get(CLIENT)),
    ],
)
def test_nothing_is_sent_to_a_client_that_may_be_served_elsewhere(change):
    gateway = ended()
    change(gateway)
    assert not sent(gateway)


@pytest.mark.parametrize("has_sent", [False, True])
def test_gateway_that_was_sending_hands_over_once_when_the_address_leaves(has_sent):
    gateway = ended()
    if has_sent:
        sent(gateway)
    gateway.lose_address()
    gateway.delete_requests.tick(now_ns=NOW + 5 * S)
    assert list(gateway.sent(DelegateDelete)) == [SPARE] * has_sent
    gateway.delete_requests.tick(now_ns=NOW + 9 * S)
    assert not gateway.sent(DelegateDelete)


@pytest.mark.parametrize(
    ("kind", "lives_on", "is_told"),
    [(EndKind.TERMINATED, False, True), (EndKind.TERMINATED, True, False), (EndKind.CLOSED, False, False)],
)
def test_new_holder_continues_unless_it_knows_better(kind, lives_on, is_told):
    gateway, record = OneGateway(), record_of()
    if lives_on:
        gateway.keep(record_of(epoch=Epoch(record.epoch.counter + 1, record.epoch.boot)))
    message = DelegateDelete(SessionEnd(CLIENT, kind, Ownership.of(record)), record)
    gateway.ended_sessions.hear_delegated_delete(message, now_ns=NOW)
    assert bool(sent(gateway)) == is_told
    assert (CLIENT in gateway.store) == lives_on


@pytest.mark.parametrize("is_taking", [False, True])
def test_replica_sends_from_its_own_address_only_during_a_takeover(is_taking):
    gateway = OneGateway("")
    (gateway.redirect if is_taking else gateway.keep)(record_of())
    gateway.outbox.effects.clear()
    end(gateway)
    assert {each.source.address for each in sent(gateway)} == set(gateway.settings.ike_addresses * is_taking)


@pytest.mark.parametrize("is_response", [False, True])
@pytest.mark.parametrize("is_from_client", [False, True])
def test_only_the_client_can_move_or_end_its_farewell(is_from_client, is_response):
    gateway, spis = ended(), IKE_SA.spis
    message = Message(
        spi_i=spis.initiator,
        spi_r=spis.responder,
        exchange=37,
        is_initiator=is_from_client,
        is_response=is_response,
        message_id=10,
    )
    data = seal_message(message, ike_keys_of(IKE_SA), iv=bytes(8))
    gateway.delete_requests.ike_received(peek_header(data), data, ELSEWHERE)
    assert sent(gateway)[0].destination == (ELSEWHERE if is_from_client else IKE_SA.remote)
    gateway.delete_requests.ike_received(peek_header(data), data, ELSEWHERE)
    assert bool(sent(gateway, 5)) != (is_from_client and is_response)


def test_farewells_are_paced_and_limited(monkeypatch):
    monkeypatch.setattr("gossipsa.core.failover.ends.delete_requests.ENDS_MAX", 2)
    gateway = ended()
    for seed in (2, 3):
        gateway.delete_requests.begin(record_of(state=state_of(seed)), may_be_ahead=False, now_ns=NOW)
    assert sent(gateway)
    assert gateway.delete_requests.next_deadline_ns() > NOW + S
    assert [at for at in (1, 2, 3) if sent(gateway, at)] == [2]


def test_replica_without_an_address_of_the_clients_family_sends_nothing():
    gateway, record = (
        OneGateway(""),
        record_of(state=state_of(remote=Endpoint(ip_address("2001:db8::9"), 4500))),
    )
    gateway.keep(record)
    gateway.contexts.begin_takeover(CLIENT, TakeoverAttempt.of(record), now_ns=NOW)
    end(gateway)
    assert not sent(gateway)
