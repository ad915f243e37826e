"""What the core puts off during a round of imports, and what it does not."""

from gossipsa.core.model.effects import ActivateClient, ForwardArmed, RekeyChild, SendIke, TakeAddress
from gossipsa.core.model.inputs import DrainRequested, IkeReceived, ImportsRunning
from gossipsa.ikev2.message import Message, peek_header, seal_message
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ikev2.sa_keys import ike_keys_of
from tests.core.failover.armed_mesh import OWNER, STANDBYS, ArmedMesh


def announce(mesh, *, is_running):
    for name in STANDBYS:
        mesh.give(name, ImportsRunning(is_running))


def liveness_check(sa):
    message = Message(
        spi_i=sa.spis.initiator,
        spi_r=sa.spis.responder,
        exchange=ExchangeType.INFORMATIONAL,
        is_initiator=True,
        is_response=False,
        message_id=sa.message_id_responder,
    )
    return IkeReceived(sa.remote, sa.local, seal_message(message, ike_keys_of(sa), iv=bytes(8)))


def during_a_round():
    mesh = ArmedMesh("lan", 12)
    announce(mesh, is_running=True)
    mesh.kill(OWNER)
    holder = mesh.wait_for(ForwardArmed)
    mesh.wait(1)
    return mesh, holder, *[*mesh.states.items()][-1]


def test_traffic_and_requests_go_on_while_other_commits_and_rekeys_wait():
    mesh, holder, client, state = during_a_round()
    assert set(mesh.named_in(ForwardArmed)) == set(mesh.states)
    mesh.give(holder, liveness_check(state.ike_sa))
    mesh.wait(1)
    assert mesh.named_in(ActivateClient) == [client]

    announce(mesh, is_running=False)
    mesh.wait(1)
    assert set(mesh.named_in(ActivateClient)) == set(mesh.states)
    announce(mesh, is_running=True)
    mesh.wait(7)
    assert not mesh.named_in(RekeyChild)
    announce(mesh, is_running=False)
    mesh.wait(2)
    assert set(mesh.named_in(RekeyChild)) == set(mesh.states)


def test_a_request_proves_the_path_of_a_client_that_ignores_the_path_test():
    mesh, holder, client, state = during_a_round()
    mesh.silent.add(client)
    mesh.give(holder, liveness_check(state.ike_sa))
    mesh.wait(0.05)
    sent = [it for _, it in mesh.effects if isinstance(it, SendIke) and it.destination == state.ike_sa.remote]
    assert peek_header(sent[-1].data).exchange == ExchangeType.INFORMATIONAL


def test_a_request_during_a_planned_move_leaves_the_client_in_its_group():
    mesh = ArmedMesh("lan", 3)
    mesh.delays_ns[TakeAddress] = 50_000_000
    mesh.give(OWNER, DrainRequested(draining=True))
    holder = mesh.wait_for(TakeAddress)
    mesh.give(holder, liveness_check(next(iter(mesh.states.values())).ike_sa))
    mesh.wait(2)
    assert set(mesh.named_in(ForwardArmed)) == set(mesh.states)
    assert not mesh.events()["client-astray"]


def test_a_liveness_check_waits_for_the_traffic_of_many_clients_and_then_goes_first():
    mesh = ArmedMesh("lan", 300)
    mesh.delays_ns[ForwardArmed] = 10**9
    announce(mesh, is_running=True)
    mesh.kill(OWNER)
    holder = mesh.wait_for(ForwardArmed)
    *_, (client, state) = mesh.states.items()
    mesh.give(holder, liveness_check(state.ike_sa))
    mesh.wait(0.5)
    assert not mesh.cores[holder]._clients._parts.contexts.single_takeover(client)
    mesh.wait(1)
    assert mesh.named_in(ActivateClient) == [client]
