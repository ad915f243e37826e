"""Every replica gets the last sequence numbers of a client, whatever was lost or late."""

from gossipsa.core.model.replication_messages import CLIENTS_A_MESSAGE_MAX, UpdateCounters
from gossipsa.core.replication.counter_delivery import TOLD_AT_ONCE
from gossipsa.ipsec.security_association import SaCounters
from tests.client_states import make_client_state
from tests.core.replication.test_replicator import SECOND, SETTINGS, B, C, Mesh, client_id, everywhere

RESEND_NS = SETTINGS.resend_interval_ns


def count(mesh: Mesh, number: int, received: int) -> None:
    """The kernel of the owner tells of a client."""
    owned = mesh.owner.get(client_id(number))
    assert owned is not None
    child = owned.record.state.children[0]
    counters = SaCounters(
        outbound_spi=child.outbound_spi, inbound_spi=child.inbound_spi, sent=0, received=received
    )
    mesh.owner.update_counters(client_id(number), (counters,))


def received(mesh: Mesh, number: int) -> list[int]:
    """What B and C know."""
    kept = [mesh.stores[holder].peek(client_id(number)) for holder in (B, C)]
    return [record.received if record is not None else 0 for record in kept]


def a_mesh_with(clients: int) -> Mesh:
    mesh = Mesh()
    mesh.owner.place(everywhere(B, C), alive=(B, C))
    for number in range(clients):
        mesh.owner.create(client_id(number), make_client_state(mesh.random))
    mesh.settle()
    return mesh


def updates(mesh: Mesh) -> list[UpdateCounters]:
    """What is sent now, and does not arrive."""
    return [
        message for _, message in mesh.owner.flush(now_ns=mesh.now_ns) if isinstance(message, UpdateCounters)
    ]


def test_numbers_that_went_on_while_the_first_copy_was_under_way_follow_it() -> None:
    mesh = Mesh()
    mesh.owner.place(everywhere(B, C), alive=(B, C))
    mesh.owner.create(client_id(1), make_client_state(mesh.random))
    mesh.deliver(answers_lost=True)
    count(mesh, 1, received=5_000)
    mesh.deliver()
    mesh.now_ns += RESEND_NS
    mesh.deliver()
    mesh.deliver()
    assert received(mesh, 1) == [5_000, 5_000]


def test_numbers_that_were_lost_with_a_stream_are_sent_again_though_the_client_is_idle() -> None:
    mesh = a_mesh_with(clients=1)
    count(mesh, 0, received=7)
    mesh.deliver(lost=frozenset({C}))
    assert received(mesh, 0) == [7, 0]
    assert mesh.owner.next_deadline_ns() == mesh.now_ns + RESEND_NS
    mesh.now_ns += RESEND_NS
    mesh.deliver()
    assert received(mesh, 0) == [7, 7]
    assert updates(mesh) == []


def test_replica_that_was_taken_for_dead_gets_what_it_missed() -> None:
    mesh = a_mesh_with(clients=1)
    mesh.owner.place(everywhere(B), alive=(B,))
    count(mesh, 0, received=9)
    mesh.deliver(lost=frozenset({C}))
    mesh.owner.place(everywhere(B, C), alive=(B, C))
    mesh.settle()
    assert received(mesh, 0) == [9, 9]


def test_slow_replica_is_sent_no_more_than_it_takes() -> None:
    mesh = a_mesh_with(clients=2 * CLIENTS_A_MESSAGE_MAX)
    mesh.owner.place(everywhere(B), alive=(B,))
    mesh.settle()
    for number in range(2 * CLIENTS_A_MESSAGE_MAX):
        count(mesh, number, received=1)
    first, second = updates(mesh)
    for number in range(2 * CLIENTS_A_MESSAGE_MAX):
        count(mesh, number, received=2)
    assert updates(mesh) == []
    mesh.now_ns += RESEND_NS - 1
    mesh.owner.hear_counters_acknowledged(B, first.number, now_ns=mesh.now_ns)
    mesh.now_ns += RESEND_NS - 1
    assert updates(mesh) == []
    mesh.owner.hear_counters_acknowledged(B, second.number, now_ns=mesh.now_ns)
    assert [len(message.updates) for message in updates(mesh)] == [CLIENTS_A_MESSAGE_MAX] * 2


def test_numbers_of_clients_that_went_away_are_not_sent_again() -> None:
    mesh = a_mesh_with(clients=1)
    count(mesh, 0, received=1)
    assert len(updates(mesh)) == 2
    mesh.owner.disown(client_id(0))
    mesh.now_ns += SECOND
    assert updates(mesh) == []


def test_numbers_of_very_many_go_in_several_runs_and_wait_for_no_acknowledgement() -> None:
    clients = 2 * TOLD_AT_ONCE + 1
    mesh = a_mesh_with(clients=clients)
    for number in range(clients):
        count(mesh, number, received=1)
    for told, goes_on in ((TOLD_AT_ONCE, True), (TOLD_AT_ONCE, True), (1, False)):
        # To each of two replicas.
        assert sum(len(message.updates) for message in updates(mesh)) == 2 * told
        assert (mesh.owner.next_deadline_ns() <= mesh.now_ns) == goes_on
