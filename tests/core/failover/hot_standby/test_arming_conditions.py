"""A client counts as armed only while the driver's messages match its copy, its lanes and this host."""

from ipaddress import IPv4Address

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.state.redirect import SendRedirect
from gossipsa.core.model import inputs
from gossipsa.core.model.effects import ArmClients, CheckClients, ForwardArmed, PatchWindows
from gossipsa.core.model.inputs import MoveClient
from gossipsa.core.model.record import TICKET_SEQUENCE
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.core.replication.store import key_ids
from gossipsa.identifiers import Epoch
from gossipsa.ipsec.lanes import LANE_COUNT
from gossipsa.ipsec.security_association import SaCounters
from tests.client_states import after_a_rekey
from tests.core.failover.armed_mesh import ADDRESS, OWNER, SECOND, ArmedMesh


def counters_of(state, *, sent=1, received=1):
    (child,) = state.children
    spis = {"outbound_spi": child.outbound_spi, "inbound_spi": child.inbound_spi}
    return (SaCounters(**spis, sent=sent, received=received),)


def parts_of(mesh, name):
    return mesh.cores[name]._clients._parts


def notice(mesh, name):
    """Have a core act on a change that the test has made to one of its parts. The input itself is empty."""
    mesh.give(name, inputs.ArmedForwarded())


def armed_client(method="redirect"):
    mesh = ArmedMesh(method, 1)
    ((client, state),) = mesh.states.items()
    return mesh, client, state


def test_client_that_the_standby_cannot_serve_is_disarmed():
    mesh, client, _ = armed_client()
    mesh.delays_ns[CheckClients] = 9 * SECOND
    mesh.give("b", inputs.CapabilitiesChanged())
    mesh.wait_for(CheckClients)
    mesh.give("b", inputs.ClientsChecked(((client, "no-connection: not configured"),)))
    mesh.wait(0.1)
    assert not mesh.armed["b"]


def test_client_is_not_armed_before_its_check():
    mesh, client, state = armed_client()
    mesh.give(OWNER, inputs.ClientDeleted(client))
    mesh.delays_ns[CheckClients] = SECOND
    mesh.give(OWNER, inputs.ClientChanged(bytes(16), state))
    mesh.wait(0.9)
    assert not mesh.armed["b"]
    mesh.wait(2)
    assert mesh.armed["b"]


def test_client_is_armed_only_while_every_key_has_a_lane():
    mesh, client, state = armed_client()
    both = replace(state, children=state.children + after_a_rekey(state).children)
    mesh.give(OWNER, inputs.ClientChanged(client, both))
    mesh.wait(0.5)
    store = parts_of(mesh, "b").store
    key = key_ids(store.get(client))[1]
    lanes = store._ledger.share(key, LANE_COUNT)
    assert not mesh.status("b").armed
    notice(mesh, "b")
    assert not mesh.armed["b"]
    store._ledger.receive(key, lanes, floor=0)
    mesh.wait(1.1)
    assert mesh.armed["b"]


def test_client_is_disarmed_during_its_switchover():
    mesh, client, _ = armed_client()
    mesh.silent.add(client)
    mesh.give(OWNER, MoveClient(client=client, to="b"))
    mesh.wait_for(SendRedirect)
    mesh.wait(0.1)
    assert not mesh.armed["b"]


def test_only_one_of_two_clients_with_the_same_inbound_spi_is_armed():
    mesh = ArmedMesh("redirect", 2)
    (first, one), (second, other) = mesh.states.items()
    child = replace(after_a_rekey(other).children[0], inbound_spi=one.children[0].inbound_spi)
    mesh.give(OWNER, inputs.ClientChanged(second, replace(other, children=(child,))))
    mesh.wait(0.5)
    assert list(mesh.armed["b"]) == [first]


def test_arming_follows_the_standbys_address():
    mesh, addresses = ArmedMesh("redirect", 1), (IPv4Address("10.0.0.77"),)
    mesh.give("b", inputs.AddressesFound(addresses))
    mesh.wait(1.1)
    assert tuple(each.state.ike_sa.local.address for each in mesh.armed["b"].values()) == addresses


def test_messages_that_the_driver_has_lost_or_refused_do_not_count():
    mesh, client, _ = armed_client()
    mesh.delays_ns[ArmClients] = 9 * SECOND
    mesh.give("b", inputs.ArmingPossible(lost=(client, bytes(16))))
    assert not mesh.status("b").armed
    mesh.give("b", inputs.ClientsArmed(refused=(client,)))
    assert not mesh.status("b").armed


def test_confirmation_of_replaced_keys_does_not_count():
    mesh, client, state = armed_client()
    mesh.delays_ns[ArmClients] = SECOND
    for _ in range(2):
        mesh.give(OWNER, inputs.ClientChanged(client, state := after_a_rekey(state)))
        mesh.wait(0.6)
    assert not mesh.status("b").armed
    mesh.wait(1)
    assert mesh.status("b").armed
    assert mesh.armed["b"][client].state.children == state.children


@pytest.mark.parametrize("is_being_armed", [False, True])
def test_armed_replay_window_follows_the_owners(is_being_armed):
    mesh, client, state = armed_client()
    if is_being_armed:
        mesh.delays_ns[ArmClients] = 2 * SECOND
        mesh.give("b", inputs.ArmingPossible(lost=(client,)))
    mesh.give(OWNER, inputs.CountersRead(counters_of(state, received=900)))
    mesh.wait(2.1)
    patches = [each.counters for name, each in mesh.effects if name == "b" and isinstance(each, PatchWindows)]
    assert dict(patches[-1])[client][0].received == 900


@pytest.mark.parametrize(
    ("method", "is_site", "is_evidence"),
    [("route", False, False), ("route", True, False), ("lan", False, True), ("lan", True, True)],
)
def test_when_another_clients_packet_is_evidence(method, is_site, is_evidence):
    mesh = ArmedMesh(method, 2)
    (silent, state), (other, _) = mesh.states.items()
    if is_site:
        site = replace(state, ike_sas=(replace(state.ike_sa, virtual_addresses=()),))
        mesh.give(OWNER, inputs.ClientChanged(silent, site))
        mesh.wait(0.5)
    mesh.silent.add(silent)
    mesh.kill(OWNER)
    mesh.wait_for(ForwardArmed)
    mesh.wait(0.1)
    assert sorted(mesh.named_in(ForwardArmed)) == sorted([other, silent] if is_evidence else [other])


def test_armed_range_lies_above_a_raised_ceiling():
    mesh, client, state = armed_client()
    ceiling = mesh.armed["b"][client].numbers[0].packet_limit
    parts_of(mesh, "b").store.raise_ceilings(client, {state.children[0].outbound_spi: ceiling})
    assert not parts_of(mesh, "b").arming.is_armed(client)
    notice(mesh, "b")
    assert mesh.armed["b"][client].numbers[0].sent >= ceiling


@pytest.mark.parametrize(
    "changes", [{}, {"sequence": TICKET_SEQUENCE}, {"owner": "b"}], ids=["copy", "ticket", "own"]
)
def test_only_a_replicated_copy_of_another_gateways_client_is_armed(changes):
    mesh, client, _ = armed_client()
    store = parts_of(mesh, "b").store
    record = store.get(client)
    store.put(RecordCopy(replace(record, epoch=Epoch(9, record.epoch.boot), **changes), ()))
    notice(mesh, "b")
    assert bool(mesh.armed["b"]) == (not changes)


def test_replay_window_in_a_new_copy_reaches_the_driver():
    mesh, client, state = armed_client()
    store, counters = parts_of(mesh, "b").store, counters_of(state, received=900)
    store.put(RecordCopy(replace(store.get(client), sequence=99, counters=counters), ()))
    for _ in range(2):
        notice(mesh, "b")
    assert ("b", PatchWindows(counters=((client, counters),))) in mesh.effects


@pytest.mark.parametrize(
    ("connected_to", "standbys", "needs_answer"),
    [
        pytest.param(ADDRESS, ADDRESS, False, id="stays at a service address"),
        pytest.param(ADDRESS - 9, ADDRESS, True, id="moves to a service address"),
        pytest.param(ADDRESS - 9, ADDRESS - 9, True, id="stays at another address"),
    ],
)
def test_only_a_client_that_stays_at_a_service_address_need_not_answer(connected_to, standbys, needs_answer):
    mesh, client, state = armed_client("lan")
    mesh.give("b", inputs.AddressesFound((standbys,)))
    parts = parts_of(mesh, "b")
    ike_sa = replace(state.ike_sa, local=replace(state.ike_sa.local, address=connected_to))
    record = replace(parts.store.get(client), state=replace(state, ike_sas=(ike_sa,)))
    method = parts.arming.method_for(record)
    assert (method.local, method.needs_answer) == (standbys, needs_answer)
