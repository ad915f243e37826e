"""What a client takes along when it leaves its group: numbers, message IDs, and the news of its owner."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.hot_standby import groups as _groups
from gossipsa.core.failover.state.redirect import SendRedirect
from gossipsa.core.failover.state.states import State
from gossipsa.core.model import inputs
from gossipsa.core.model.effects import ActivateClient, ForwardArmed, RemoveClient, SendIke, TakeAddress
from gossipsa.core.model.failover_messages import OfferOutcome
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.core.replication.store import key_ids
from gossipsa.identifiers import Epoch, GatewayInstance
from gossipsa.ikev2.message import Message, open_message, peek_header, seal_message
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.registry import ExchangeType, NotifyType
from gossipsa.ikev2.sa_keys import ike_keys_of
from tests.core.failover.armed_mesh import ADDRESS, OWNER, SECOND
from tests.core.failover.hot_standby.test_arming_conditions import armed_client, notice, parts_of
from tests.core.failover.hot_standby.test_group_conditions import (
    HIGHEST,
    LOWEST,
    Claiming,
    answer_to,
    claim_of,
    lanes_are_given_away,
)


def awaiting(kind, method="redirect"):
    """Return a mesh whose group has emitted this effect, and gets the answer in 50 ms."""
    mesh = Claiming(method)
    mesh.delays_ns[kind] = SECOND // 10
    mesh.answer()
    mesh.wait(0.05)
    assert mesh.named_in(kind) == [mesh.client]
    return mesh


def liveness_check(ike_sa):
    keys = ike_keys_of(ike_sa)
    request = Message(
        spi_i=ike_sa.spis.initiator,
        spi_r=ike_sa.spis.responder,
        exchange=ExchangeType.INFORMATIONAL,
        is_initiator=True,
        is_response=False,
        message_id=ike_sa.message_id_responder,
        payloads=(),
    )
    return inputs.IkeReceived(
        ike_sa.remote, ike_sa.local, seal_message(request, keys, iv=bytes(keys.suite.iv_bytes))
    )


@pytest.mark.parametrize("is_detached", [False, True])
def test_lanes_that_are_given_away_during_the_redirect_contain_no_number_that_is_used(is_detached):
    mesh = awaiting(SendRedirect)
    if is_detached:
        mesh.parts.contexts.detach(mesh.client)
    lanes_are_given_away(mesh)
    floor = mesh.parts.store._ledger.book(key_ids(mesh.record)[0]).floor_for_others
    notice(mesh, mesh.standby)
    mesh.wait(0.3)
    assert all(last <= floor for *_, first, last in mesh.ranges if first <= last)


def test_response_counts_after_its_client_has_left_the_group():
    mesh = awaiting(SendRedirect)
    mesh.silent.add(mesh.client)
    mesh.parts.contexts.detach(mesh.client)
    mesh.wait(0.1)
    assert mesh.events()["client-moved"] == 1


def test_client_that_another_gateway_has_committed_is_removed():
    mesh = awaiting(ForwardArmed)
    newer = replace(mesh.record, owner=mesh.replica.gateway, epoch=Epoch(9, mesh.replica.boot))
    mesh.parts.store.put(RecordCopy(newer, ()))
    mesh.wait(0.2)
    assert (mesh.named_in(RemoveClient), mesh.named_in(ActivateClient)) == ([mesh.client], [])


def test_client_is_activated_with_the_newest_message_ids():
    mesh = awaiting(ForwardArmed)
    state = mesh.record.state.with_message_ids(
        initiator=mesh.record.state.ike_sa.message_id_initiator, responder=77
    )
    mesh.parts.store.put(RecordCopy(replace(mesh.record, sequence=mesh.record.sequence + 1, state=state), ()))
    mesh.wait_for(ActivateClient)
    (order,) = (each for _, each in mesh.effects if isinstance(each, ActivateClient))
    assert order.state.ike_sa.message_id_responder == 77


@pytest.mark.parametrize("kind", [SendRedirect, ForwardArmed])
def test_owner_that_returns_learns_of_the_redirect(kind):
    mesh, told = awaiting(kind), []
    mesh.parts.groups._notices.tell_owner = lambda *notice: told.append(notice[:4])
    mesh.parts.groups.gateway_alive(OWNER)
    notice(mesh, mesh.standby)
    mesh.wait(0.1)
    assert (OWNER, mesh.client, mesh.record.epoch, OfferOutcome.REDIRECTED) in told


def test_stopped_group_sends_none_of_its_queued_redirects():
    mesh = Claiming("redirect", 2)
    mesh.parts.groups._burst._in_flight_max = 1
    mesh.answer()
    mesh.parts.groups.gateway_alive(OWNER)
    mesh.wait(0.05)
    assert len(mesh.named_in(SendRedirect)) == 1


def test_group_leaves_out_a_client_whose_inbound_spi_is_taken_meanwhile():
    mesh = Claiming("redirect", 2)
    _, (_, other) = mesh.states.items()
    child = replace(other.children[0], inbound_spi=mesh.record.state.children[0].inbound_spi)
    mesh.parts.contexts.create(bytes(16), replace(other, children=(child,)))
    mesh.answer()
    assert mesh.client not in mesh.forwarded()


def test_request_takes_its_client_out_of_the_group():
    mesh = Claiming("redirect")
    mesh.give(mesh.standby, liveness_check(mesh.record.state.ike_sa))
    assert not mesh.parts.groups


def test_group_does_not_wait_for_its_address_for_ever(monkeypatch):
    monkeypatch.setattr(_groups, "_PATIENCE_NS", SECOND // 2)
    mesh, _, _ = armed_client("lan")
    mesh.delays_ns[TakeAddress] = 9 * SECOND
    mesh.kill(OWNER)
    groups = parts_of(mesh, mesh.wait_for(TakeAddress)).groups
    mesh.run_until(lambda: bool(groups), within_ns=SECOND)
    mesh.run_until(lambda: not groups, within_ns=SECOND)


@pytest.mark.parametrize("cause", [_groups.Cause.DIED, _groups.Cause.RELEASED])
def test_detached_client_stays_with_a_live_owner_unless_released(cause):
    mesh, client, _ = armed_client()
    parts = parts_of(mesh, "b")
    assert not parts.groups.take(OWNER, [client], cause, now_ns=mesh.now_ns)
    parts.contexts.detach(client)
    assert (parts.coordinator.state_of(client) is None) == (cause is _groups.Cause.DIED)


@pytest.mark.parametrize("is_released", [True, False])
def test_client_of_a_passed_address_has_traffic_but_is_contacted_only_after_its_release(is_released):
    mesh, client, _ = armed_client("lan")
    parts = parts_of(mesh, "b")
    parts.coordinator.hear_release = lambda *_, **__: None
    mesh.give(OWNER, inputs.AddressRequested(ADDRESS, inputs.AddressAction.MOVE, "b"))
    assert mesh.wait_for(ForwardArmed) == "b"
    mesh.wait(0.3)
    assert not mesh.events()["redirect-sent"]
    if is_released:
        assert parts.groups.released(client, now_ns=mesh.now_ns)
        notice(mesh, "b")
    mesh.wait(0.1 if is_released else 3)
    assert mesh.status("b").roles == {"owner": 1}


def test_address_brings_only_the_clients_of_the_instance_that_has_lost_it():
    mesh, client, _ = armed_client("lan")
    parts = parts_of(mesh, "b")
    parts.coordinator.address_passed = parts.coordinator.hear_release = lambda *_, **__: None
    mesh.give(OWNER, inputs.AddressRequested(ADDRESS, inputs.AddressAction.MOVE, "b"))
    mesh.wait_for(TakeAddress)
    parts.groups.take_at_addresses("c", {client}, mesh.now_ns)
    parts.groups.address_passed(GatewayInstance(OWNER, LOWEST), ADDRESS, now_ns=mesh.now_ns)
    assert not parts.groups
    assert parts.groups.take_at_addresses(OWNER, {client}, mesh.now_ns) == [client]


def test_client_that_is_reviewed_in_its_group_is_still_stopped_by_a_loss_of_lanes():
    mesh = Claiming("redirect")
    mesh.parts.arming.review(mesh.client)
    mesh.parts.arming.finish(now_ns=mesh.now_ns)
    lanes_are_given_away(mesh)
    mesh.answer()
    assert not mesh.forwarded()


def test_client_is_withdrawn_if_its_address_leaves_before_the_commit():
    mesh = awaiting(ForwardArmed, "lan")
    mesh.parts.advertised_addresses.is_address_here = lambda _: False
    mesh.wait(0.1)
    assert (mesh.named_in(RemoveClient), mesh.named_in(ActivateClient)) == ([mesh.client], [])


def test_routed_address_tests_the_path_before_it_uses_a_message_id():
    mesh = Claiming("route")
    mesh.silent.add(mesh.client)
    mesh.answer()
    mesh.wait(0.1)
    sent = {peek_header(each.data).exchange for _, each in mesh.effects if isinstance(each, SendIke)}
    assert sent == {ExchangeType.IKE_SA_INIT}


def test_release_is_claimed_from_all_gateways_and_its_owner_is_noted_as_a_possible_rival():
    mesh, client, _ = armed_client()
    groups, noted = parts_of(mesh, "b").groups, []
    groups._redirected_owners = SimpleNamespace(add=noted.append)
    parts_of(mesh, OWNER).grants.hear = lambda *_, **__: None  # it has not really released the client
    groups.take(OWNER, [client], _groups.Cause.RELEASED, now_ns=mesh.now_ns)
    assert sorted(to for to, _ in groups._outbox.messages) == [OWNER, "c"]
    groups.gateway_alive(OWNER)
    notice(mesh, "b")
    mesh.wait_for(SendRedirect)
    assert [each.gateway for each in noted] == [OWNER]


def test_passed_address_is_claimed_from_the_replica_and_a_request_does_not_cost_the_traffic():
    mesh, client, state = armed_client("lan")
    parts = parts_of(mesh, "b")
    parts.coordinator.hear_release = lambda *_, **__: None
    mesh.delays_ns[TakeAddress] = SECOND // 10
    mesh.give(OWNER, inputs.AddressRequested(ADDRESS, inputs.AddressAction.MOVE, "b"))
    mesh.wait_for(TakeAddress)
    mesh.wait(0.05)
    assert mesh.status("c").roles == {"yielded": 1}
    mesh.give("b", liveness_check(state.ike_sa))
    assert mesh.wait_for(ForwardArmed) == "b"
    assert not parts.contexts.detach(client).attempt.released


def test_client_that_has_come_to_need_an_answer_since_its_arming_joins_no_group():
    mesh, client, _ = armed_client("lan")
    parts = parts_of(mesh, "b")
    parts.coordinator.address_passed = parts.coordinator.hear_release = lambda *_, **__: None
    mesh.give(OWNER, inputs.AddressRequested(ADDRESS, inputs.AddressAction.MOVE, "b"))
    mesh.wait_for(TakeAddress)
    parts.advertised_addresses.translate_to((ADDRESS,))
    assert parts.arming.is_armed(client)
    assert not parts.groups.take_at_addresses(OWNER, {client}, mesh.now_ns)


def test_stopped_group_does_not_grant_a_client_whose_sas_are_in_the_kernel():
    mesh = awaiting(ForwardArmed)
    mesh.parts.groups.gateway_alive(OWNER)
    notice(mesh, mesh.standby)
    assert answer_to(mesh, mesh.standby, mesh.replica, claim_of(mesh.record)).exceptions == (mesh.client,)


def test_release_is_not_forgotten_when_its_group_is_outbid():
    mesh, client, _ = armed_client()
    parts = parts_of(mesh, "b")
    parts.groups.take(OWNER, [client], _groups.Cause.RELEASED, now_ns=mesh.now_ns)
    answer_to(mesh, "b", GatewayInstance("c", HIGHEST), claim_of(parts.store.get(client), is_released=True))
    parts.contexts.detach(client)
    assert parts.coordinator.state_of(client) is State.YIELDED


@pytest.mark.parametrize("has_left", [False, True])
def test_replica_stops_yielding_a_waiting_client_only_if_its_address_has_left(has_left):
    mesh, ended = Claiming("lan"), []
    mesh.parts.groups._notices.end_claim = lambda to, client, _: ended.append((to, client))
    mesh.parts.advertised_addresses.is_address_here = lambda _: not has_left
    mesh.parts.contexts.detach(mesh.client)
    assert ((mesh.replica.gateway, mesh.client) in ended) == has_left


@pytest.mark.parametrize("has_left", [False, True])
def test_redirect_is_not_continued_from_an_address_that_has_left(has_left):
    mesh = Claiming("route")
    mesh.delays_ns[SendRedirect] = SECOND
    mesh.answer()
    mesh.wait_for(SendRedirect)
    mesh.parts.advertised_addresses.is_address_here = lambda _: not has_left
    assert (mesh.parts.contexts.detach(mesh.client).state is State.REDIRECTING) != has_left


def test_message_ids_of_a_new_ike_sa_are_not_given_to_the_installed_one():
    mesh = awaiting(ForwardArmed)
    old = mesh.record.state.ike_sa
    new = replace(old, spis=replace(old.spis, responder=old.spis.initiator), message_id_responder=77)
    state = replace(mesh.record.state, ike_sas=(new,))
    mesh.parts.store.put(RecordCopy(replace(mesh.record, sequence=mesh.record.sequence + 1, state=state), ()))
    installed = mesh.parts.contexts.detach(mesh.client).installed.provisional.ike_sa
    assert (installed.spis, installed.message_id_responder) == (old.spis, old.message_id_responder)


@pytest.mark.parametrize("response", ["missing", "cached", "refusal", "from another port"])
@pytest.mark.parametrize("is_overdue", [False, True])
def test_redirect_continues_outside_the_group_only_while_its_outcome_is_open(response, is_overdue):
    mesh = awaiting(SendRedirect)
    groups, keys = mesh.parts.groups, ike_keys_of(mesh.record.state.ike_sa)
    (usual,) = (mesh._respond(each) for _, each in mesh.effects if isinstance(each, SendRedirect))
    message, source = open_message(usual.data, keys), usual.source
    if response == "cached":
        message = replace(message, payloads=())
    elif response == "refusal":
        error = Notify(type=NotifyType.UNACCEPTABLE_ADDRESSES)
        message = replace(message, payloads=(*message.payloads, error))
    elif response == "from another port":
        source = replace(source, port=4501)
    if response != "missing":
        data = seal_message(message, keys, iv=bytes(keys.suite.iv_bytes))
        assert groups.ike_received(peek_header(data), data, source, now_ns=mesh.now_ns)
    if is_overdue:
        groups._burst.send(mesh.now_ns + 9 * SECOND)
    is_open = response == "cached" or (response == "missing" and not is_overdue)
    assert mesh.parts.contexts.detach(mesh.client).state is (State.REDIRECTING if is_open else State.WAITING)
