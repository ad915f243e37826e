"""A crowd is committed without exchanges, and contacted after its imports."""

from collections import Counter

import pytest

from gossipsa.core.failover.hot_standby import groups
from gossipsa.core.model.effects import ActivateClient, ForwardArmed, InstallClient, RekeyChild, SendIke
from gossipsa.core.model.inputs import ClientChanged, DrainRequested, IkeReceived, ImportsRunning
from gossipsa.ikev2.message import peek_header
from gossipsa.ikev2.registry import ExchangeType
from tests.core.failover.armed_mesh import OWNER, SECOND, ArmedMesh
from tests.core.failover.recovery.test_large_imports import announce, liveness_check

CLIENTS = 40
both_ways = pytest.mark.parametrize("is_planned", [False, True], ids=["failure", "drain"])


@pytest.fixture(autouse=True)
def _small_crowds(monkeypatch):
    monkeypatch.setattr(groups, "_CROWD_ABOVE", CLIENTS - 1)


def committed(*, is_planned=False, method="lan", clients=CLIENTS):
    """Return the mesh and the new owner, whose imports have just begun."""
    mesh = ArmedMesh(method, clients)
    mesh.give(OWNER, DrainRequested(draining=True)) if is_planned else mesh.kill(OWNER)
    holder = mesh.wait_for(ForwardArmed)
    mesh.run_until(lambda: mesh.events()["client-moved"] == clients, within_ns=SECOND)
    mesh.give(holder, ImportsRunning(True))
    mesh.wait(2)
    return mesh, holder


def asked(mesh):
    """The endpoints that have got a request, in order."""
    sent = (each for _, each in mesh.effects if isinstance(each, SendIke))
    requests = (each for each in sent if peek_header(each.data).exchange == ExchangeType.INFORMATIONAL)
    return [*dict.fromkeys(each.destination for each in requests)]


@both_ways
def test_all_are_confirmed_and_rekeyed_but_only_after_the_imports(is_planned):
    mesh, holder = committed(is_planned=is_planned)
    assert mesh.events()["client-presumed"] == CLIENTS
    assert not asked(mesh)
    mesh.give(holder, ImportsRunning(False))
    mesh.wait(0.1)
    assert 0 < len(asked(mesh)) < CLIENTS
    mesh.wait(9)
    assert mesh.events()["client-confirmed"] == CLIENTS
    assert set(mesh.named_in(RekeyChild)) == set(mesh.states)


@pytest.mark.parametrize(
    ("method", "clients"), [("lan", CLIENTS - 1), ("route", CLIENTS), ("redirect", CLIENTS)]
)
def test_few_clients_and_those_that_another_site_may_serve_have_to_answer(method, clients):
    mesh, _ = committed(method=method, clients=clients)
    assert not mesh.events()["client-presumed"]


def test_a_tunnel_that_the_gateway_has_initiated_has_to_answer(monkeypatch):
    monkeypatch.setattr(groups, "is_initiated_here", lambda _: True)
    assert not committed()[0].events()["client-presumed"]


def test_after_a_drain_a_new_request_is_confirmation_enough():
    mesh, holder = committed(is_planned=True)
    *_, here = (each.ike_sa for each in mesh.states.values())
    mesh.give(holder, liveness_check(here))
    mesh.give(holder, ImportsRunning(False))
    mesh.wait(9)
    assert mesh.events()["client-confirmed"] == CLIENTS
    assert here.remote not in asked(mesh)


def test_clients_that_send_go_first_and_before_them_one_at_another_address():
    mesh, holder = committed()
    *_, here, roamed = (each.ike_sa for each in mesh.states.values())
    elsewhere = mesh.roam(roamed.remote)
    mesh.give(holder, liveness_check(here))
    mesh.give(holder, IkeReceived(elsewhere, roamed.local, liveness_check(roamed).data))
    mesh.wait(6)
    assert not asked(mesh)
    assert max(Counter(mesh.named_in(ActivateClient)).values()) == 1, "no message IDs are skipped"
    mesh.give(holder, ImportsRunning(False))
    mesh.wait(2)
    order = asked(mesh)
    assert order.index(elsewhere) < order.index(here.remote) < CLIENTS // 2


def test_a_request_of_charon_does_not_wait_for_the_imports():
    mesh, holder = committed()
    *_, client = mesh.states
    state = mesh.cores[holder].inspection.owned_record(client).state
    sa = state.ike_sa
    state = state.with_message_ids(initiator=sa.message_id_initiator + 1, responder=sa.message_id_responder)
    mesh.give(holder, ClientChanged(client, state))
    mesh.wait(2)
    assert asked(mesh) == [sa.remote]


def test_a_client_that_roams_before_its_commit_is_left_to_charon():
    mesh = ArmedMesh("lan", CLIENTS)
    announce(mesh, is_running=True)
    mesh.kill(OWNER)
    holder = mesh.wait_for(ForwardArmed)
    mesh.wait(0.5)
    *_, (client, state) = mesh.states.items()
    sa = state.ike_sa
    mesh.give(holder, IkeReceived(mesh.roam(sa.remote), sa.local, liveness_check(sa).data))
    mesh.wait(0.5)
    assert (mesh.named_in(ActivateClient), mesh.named_in(InstallClient)) == ([client], [])


@pytest.mark.parametrize("silent_s", [3, 6, 8])
def test_a_client_that_has_had_only_path_tests_is_not_rekeyed_as_it_wakes(silent_s):
    mesh, holder = committed()
    (client, state), *_ = mesh.states.items()
    mesh.silent.add(client)
    mesh.give(holder, ImportsRunning(False))
    mesh.wait(silent_s)
    mesh.silent.clear()
    mesh.give(holder, liveness_check(state.ike_sa))
    mesh.wait(4)
    assert client not in mesh.named_in(RekeyChild)
    mesh.wait(8)
    assert client in mesh.named_in(RekeyChild)
