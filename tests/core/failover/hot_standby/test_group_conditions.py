"""Events that meet a group takeover between its claim and its traffic, at the claimant and at a replica."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.hot_standby import group_claims as _group_claims
from gossipsa.core.failover.state.redirect import SendRedirect
from gossipsa.core.failover.state.states import State
from gossipsa.core.model import inputs
from gossipsa.core.model.effects import (
    ActivateClient,
    ForwardArmed,
    InstallClient,
    RemoveClient,
    SendIke,
    TakeAddress,
)
from gossipsa.core.model.failover_messages import (
    AnswerGroupClaim,
    ClaimGroup,
)
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.core.replication.store import key_ids
from gossipsa.identifiers import Endpoint, Epoch, GatewayInstance
from gossipsa.ipsec.lanes import LANE_COUNT, ROUND_PACKETS, SHARED_FIRST
from tests.core.failover.armed_mesh import ADDRESS, OWNER, SECOND, ArmedMesh
from tests.core.failover.hot_standby.test_arming_conditions import armed_client, notice, parts_of

LOWEST, HIGHEST = bytes(16), b"\xff" * 16
"""The instance IDs that lose and win every tie."""
CEILING = SHARED_FIRST + 3 * ROUND_PACKETS


class Claiming(ArmedMesh):
    """The owner has died, and `standby` has just claimed a group. The test answers for the other replica."""

    def __init__(self, method, clients=1):
        super().__init__(method, clients)
        self.kill(OWNER)
        self.standby = next(s.name for s in self.run(for_ns=9 * SECOND) if parts_of(self, s.name).groups)
        self.parts, self.client = parts_of(self, self.standby), next(iter(self.states))
        self.record = self.parts.store.get(self.client)
        (self.replica,) = (each for each in self.record.replicas if each.gateway != self.standby)
        other = parts_of(self, self.replica.gateway)
        other.grants.hear = other.coordinator.claims.hear_claim = lambda *_, **__: None

    def answer(self, *exceptions, number=0, is_owner_alive=False):
        answer = AnswerGroupClaim(number, is_owner_alive, exceptions)
        self.parts.groups.hear_answer(self.replica, answer, now_ns=self.now_ns)
        notice(self, self.standby)

    def forwarded(self):
        self.wait(0.05)
        return self.named_in(ForwardArmed)


def claim_of(record, **changes):
    return replace(ClaimGroup(7, OWNER, record.epoch, CEILING, False, (record.client,)), **changes)


def answer_to(mesh, name, claimant, claim):
    grants = parts_of(mesh, name).grants
    grants.hear(claimant, claim, now_ns=mesh.now_ns)
    return grants._outbox.messages.pop()[1]


# The claimant


@pytest.mark.parametrize("method", ["lan", "redirect"])
def test_group_leaves_out_the_clients_that_a_replica_excepts(method):
    mesh = Claiming(method, 2)
    excepted, granted = mesh.states
    mesh.answer(excepted, bytes(16))
    assert mesh.forwarded() == [granted]
    assert excepted not in mesh.named_in(SendRedirect)


def test_group_waits_for_the_answer_to_each_of_its_own_messages(monkeypatch):
    monkeypatch.setattr(_group_claims, "GROUP_CLIENTS_MAX", 1)
    mesh = Claiming("redirect", 2)
    mesh.answer(mesh.client, number=9, is_owner_alive=True)
    mesh.answer(number=0)
    assert not mesh.forwarded()
    mesh.answer(number=1)
    mesh.answer(number=1)
    assert len(mesh.forwarded()) == 2


def test_silent_replica_is_skipped_and_reported():
    mesh = Claiming("redirect")
    assert not mesh.forwarded()
    mesh.wait(0.15)
    assert mesh.forwarded()
    assert mesh.events()["claim-unanswered"] == 1


def test_group_gives_up_after_repeated_objections(monkeypatch):
    monkeypatch.setattr(_group_claims, "_REPEATS_MAX", 0)
    mesh = Claiming("redirect")
    mesh.answer(is_owner_alive=True)
    mesh.wait(0.11)
    mesh.answer()
    assert not mesh.forwarded()


def ike_daemon_stops(mesh):
    mesh.give(mesh.standby, inputs.IkeDaemonStopped())


def owner_returns(mesh):
    mesh.parts.groups.gateway_alive(OWNER)


def owners_ike_daemon_answers(mesh):
    mesh.parts.groups._isolation.ike_answered(OWNER, now_ns=mesh.now_ns)


def session_ends(mesh):
    mesh.parts.store.drop(mesh.client, mesh.record.epoch)


def lanes_are_given_away(mesh):
    mesh.parts.store._ledger.share(key_ids(mesh.record)[0], LANE_COUNT)


@pytest.mark.parametrize("method", ["lan", "redirect"])
@pytest.mark.parametrize(
    "event", [ike_daemon_stops, owner_returns, owners_ike_daemon_answers, session_ends, lanes_are_given_away]
)
def test_prepared_messages_are_not_sent_after(event, method):
    mesh = Claiming(method)
    mesh.wait(0.06)  # a packet has reached the address by now
    event(mesh)
    mesh.answer()
    assert not mesh.forwarded() + mesh.named_in(SendRedirect)


@pytest.mark.parametrize("method", ["lan", "redirect"])
def test_return_of_another_gateway_does_not_stop_a_group(method):
    mesh = Claiming(method)
    mesh.parts.groups.gateway_alive(mesh.replica.gateway)
    mesh.answer()
    assert mesh.forwarded()


@pytest.mark.parametrize("is_sent", [False, True])
def test_session_that_ends_during_the_takeover_is_not_revived(is_sent):
    mesh = Claiming("redirect")
    mesh.delays_ns[ForwardArmed if is_sent else SendRedirect] = SECOND // 10
    mesh.answer()
    assert bool(mesh.forwarded()) == is_sent
    session_ends(mesh)
    notice(mesh, mesh.standby)
    mesh.wait(0.2)
    assert not mesh.status(mesh.standby).roles
    assert mesh.named_in(RemoveClient) or not is_sent


@pytest.mark.parametrize("method", ["lan", "route"])
def test_group_waits_for_its_address_and_ends_if_the_host_refuses_it(method):
    mesh, _, _ = armed_client(method)
    mesh.delays_ns[TakeAddress] = 9 * SECOND
    mesh.kill(OWNER)
    standby = mesh.wait_for(TakeAddress)
    mesh.wait(0.7)
    assert parts_of(mesh, standby).groups
    assert not [each for _, each in mesh.effects if isinstance(each, SendIke | ForwardArmed)]
    mesh.give(standby, inputs.AddressFailed(ADDRESS, "refused"))
    mesh.wait(0.01)
    assert not parts_of(mesh, standby).groups


def test_silent_clients_get_traffic_only_after_path_tests():
    mesh = Claiming("lan")
    mesh.silent.add(mesh.client)
    mesh.answer()
    assert not mesh.forwarded()
    mesh.wait(2)
    assert mesh.forwarded()


@pytest.mark.parametrize("flaw", ["damaged", "from another port"])
def test_only_an_authentic_response_from_the_prepared_endpoint_counts(flaw):
    mesh = Claiming("redirect")
    mesh.silent.add(mesh.client)
    mesh.answer()
    (response,) = (mesh._respond(each) for _, each in mesh.effects if isinstance(each, SendRedirect))
    if flaw == "damaged":
        mesh.give(mesh.standby, replace(response, data=response.data[:-8] + bytes(8)))
    else:
        mesh.give(mesh.standby, replace(response, source=Endpoint(response.source.address, 4501)))
    assert not mesh.forwarded()


def test_repeated_response_sends_the_prepared_messages_once():
    mesh = Claiming("redirect")
    mesh.delays_ns[ForwardArmed] = SECOND
    mesh.answer()
    assert mesh.forwarded() == [mesh.client]
    (response,) = (mesh._respond(each) for _, each in mesh.effects if isinstance(each, SendRedirect))
    mesh.parts.groups.path_opened(mesh.record.state.ike_sa.spis, now_ns=mesh.now_ns)
    mesh.give(mesh.standby, response)
    mesh.give(mesh.standby, inputs.ArmingPossible(lost=(mesh.client,)))
    assert mesh.forwarded() == mesh.named_in(SendRedirect) == [mesh.client]
    mesh.wait(1)
    assert mesh.events()["client-moved"] == 1


@pytest.mark.parametrize("result", ["skipped", "failed"])
@pytest.mark.parametrize("is_detached", [False, True])
def test_client_that_the_kernel_lacks_is_installed_before_it_counts_as_served(result, is_detached):
    mesh = Claiming("lan")
    mesh.result, mesh.delays_ns[ForwardArmed] = result, SECOND // 10
    mesh.answer()
    assert mesh.forwarded()
    if is_detached:
        mesh.parts.contexts.detach(mesh.client)
    mesh.wait_for(ActivateClient)
    assert mesh.named_in(InstallClient)
    assert not mesh.events()["clients-forwarding"]
    (*_, spent), (*_, first, _) = mesh.ranges
    assert first > spent or result == "skipped"


@pytest.mark.parametrize(
    ("boot", "is_won"), [(LOWEST, False), (HIGHEST, False), (HIGHEST, True)], ids=["higher", "lower", "won"]
)
def test_client_of_two_claims_goes_to_the_one_that_is_won_or_higher(boot, is_won):
    mesh = Claiming("redirect")
    if is_won:
        mesh.answer()
    answer = answer_to(mesh, mesh.standby, GatewayInstance(mesh.replica.gateway, boot), claim_of(mesh.record))
    mesh.answer()
    assert list(answer.exceptions) == mesh.forwarded() == [mesh.client] * (is_won or boot == LOWEST)


@pytest.mark.parametrize("method", ["lan", "redirect"])
def test_owner_is_noted_as_a_possible_rival_before_anything_is_sent(method):
    mesh, noted = Claiming(method), []
    mesh.parts.groups._redirected_owners = SimpleNamespace(add=noted.append)
    mesh.answer()
    assert mesh.forwarded()
    assert noted == [GatewayInstance(OWNER, mesh.record.epoch.boot)]


@pytest.mark.parametrize(
    ("method", "owner", "event"),
    [
        pytest.param("redirect", "c", inputs.TimerDue(), id="another owner"),
        pytest.param("lan", OWNER, inputs.TimerDue(), id="address elsewhere"),
        pytest.param("route", OWNER, inputs.TimerDue(), id="route elsewhere"),
        pytest.param("redirect", OWNER, inputs.IkeDaemonStopped(), id="no IKE daemon"),
    ],
)
def test_no_group_forms_with(method, owner, event):
    mesh, client, _ = armed_client(method)
    mesh.give("b", event)
    assert parts_of(mesh, "b").groups.take(owner, [client], now_ns=mesh.now_ns) == [client]


# The other replica


def replica_and_claimant():
    mesh, client, _ = armed_client()
    record = parts_of(mesh, "b").store.get(client)
    return mesh, record, next(each for each in record.replicas if each.gateway == "c")


@pytest.mark.parametrize("is_released", [False, True])
def test_replica_grants_a_live_owners_clients_only_if_they_are_released(is_released):
    mesh, record, claimant = replica_and_claimant()
    answer = answer_to(mesh, "b", claimant, claim_of(record, is_released=is_released))
    assert answer == AnswerGroupClaim(7, not is_released, ())


def test_replica_excepts_a_client_whose_copy_is_newer_than_the_claim():
    mesh, record, claimant = replica_and_claimant()
    claim = claim_of(record, is_released=True, base=Epoch(0, LOWEST), clients=(record.client, bytes(16)))
    assert answer_to(mesh, "b", claimant, claim).exceptions == (record.client,)


def test_replica_excepts_a_client_that_it_is_taking_over_singly():
    mesh = Claiming("redirect")
    mesh.silent.add(mesh.client)
    mesh.answer()
    mesh.parts.contexts.detach(mesh.client)
    assert answer_to(mesh, mesh.standby, mesh.replica, claim_of(mesh.record)).exceptions == (mesh.client,)


def test_replica_that_yields_a_single_claim_notes_the_groups_ceiling():
    mesh = Claiming("redirect")
    mesh.parts.contexts.detach(mesh.client)
    claimant = GatewayInstance(mesh.replica.gateway, HIGHEST)
    assert not answer_to(mesh, mesh.standby, claimant, claim_of(mesh.record)).exceptions
    assert mesh.parts.store.get(mesh.client).keys[0].ceiling == CEILING


@pytest.mark.parametrize("is_released", [False, True])
def test_granted_client_joins_no_group_and_stays_with_a_live_owner_unless_released(is_released):
    mesh, record, claimant = replica_and_claimant()
    parts = parts_of(mesh, "b")
    answer_to(mesh, "b", claimant, claim_of(record, is_released=True))
    parts.groups.take(OWNER, [record.client], now_ns=mesh.now_ns)
    assert not parts.groups
    if is_released:
        parts.grants.released(record.client)
    parts.grants.gateway_alive(OWNER)
    notice(mesh, "b")
    assert parts.coordinator.state_of(record.client) is (State.YIELDED if is_released else None)
    assert parts.store.get(record.client).keys[0].ceiling == CEILING


def test_granted_ceiling_applies_to_a_copy_that_a_third_gateway_has_replaced():
    mesh, record, claimant = replica_and_claimant()
    parts = parts_of(mesh, "b")
    answer_to(mesh, "b", claimant, claim_of(record, is_released=True))
    parts.grants.released(record.client)
    parts.store.put(RecordCopy(replace(record, epoch=Epoch(9, LOWEST)), ()))
    assert parts.contexts.detach(record.client) is None
    assert parts.store.get(record.client).keys[0].ceiling == CEILING


@pytest.mark.parametrize("event", ["claimant lost", "address came", "other gateway lost"])
def test_replica_yields_only_while_the_claimant_can_serve_the_client(event):
    mesh, record, claimant = replica_and_claimant()
    parts = parts_of(mesh, "b")
    answer_to(mesh, "b", claimant, claim_of(record, is_released=True))
    parts.grants.released(record.client)
    if event == "address came":
        parts.grants.address_came(record.state.ike_sa.local.address)
    else:
        parts.grants.gateway_lost("c" if event == "claimant lost" else "d")
    assert (parts.contexts.detach(record.client).state is State.YIELDED) == (event == "other gateway lost")


def test_grant_ends_with_the_clients_session():
    mesh, record, claimant = replica_and_claimant()
    parts = parts_of(mesh, "b")
    answer_to(mesh, "b", claimant, claim_of(record, is_released=True))
    parts.store.drop(record.client, record.epoch)
    assert parts.contexts.detach(record.client) is None
