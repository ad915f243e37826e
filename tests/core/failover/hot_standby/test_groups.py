"""Armed clients follow their copies, and get traffic in groups (rules R10, R12 and R13)."""

from collections import Counter

import pytest

from gossipsa.core import timers
from gossipsa.core.failover.hot_standby import group_claims as _group_claims
from gossipsa.core.failover.hot_standby import group_grants
from gossipsa.core.failover.hot_standby import groups as _groups
from gossipsa.core.failover.hot_standby.arming import Arming
from gossipsa.core.failover.state.redirect import SendRedirect
from gossipsa.core.failover.takeover.priority import TakeoverPriority
from gossipsa.core.model import inputs
from gossipsa.core.model.effects import (
    ActivateClient,
    ForwardArmed,
    InstallClient,
    ProveAddress,
    RemoveClient,
    Report,
    TakeAddress,
)
from gossipsa.core.model.inputs import ClientHeard, RoutesExported
from gossipsa.core.replication.store import key_ids
from gossipsa.ipsec.lanes import LANE_COUNT
from gossipsa.ipsec.security_association import SaCounters
from tests.client_states import after_a_rekey
from tests.core.failover.armed_mesh import ADDRESS, OWNER, STANDBYS, ArmedMesh

with_and_without_bug = pytest.mark.parametrize("has_bug", [False, True])


def fail_over(mesh, seconds=4):
    mesh.kill(OWNER)
    mesh.wait(seconds)


@pytest.mark.parametrize("method", ["lan", "route", "redirect"])
def test_each_client_is_forwarded_and_moved_once(method):
    mesh = ArmedMesh(method, 300)
    assert [mesh.status(name).armed for name in STANDBYS] == [{OWNER: 300}] * 2
    fail_over(mesh, 8)
    assert sorted(mesh.named_in(ForwardArmed)) == sorted(mesh.states)
    assert not mesh.named_in(InstallClient)
    contacted = "client-confirmed" if method == "lan" else "redirect-sent"
    assert [mesh.events()[each] for each in (contacted, "client-moved", "client-activated")] == [300] * 3


@pytest.mark.parametrize("is_planned", [False, True])
def test_active_clients_get_their_traffic_first(is_planned):
    mesh = ArmedMesh("lan", 300)
    active = dict(list(mesh.states.items())[100::20])
    children = (state.children[0] for state in active.values())
    counters = tuple(
        SaCounters(outbound_spi=it.outbound_spi, inbound_spi=it.inbound_spi, sent=1, received=1)
        for it in children
    )
    mesh.give(OWNER, inputs.CountersRead(counters))
    mesh.wait(2)
    if is_planned:
        mesh.give(OWNER, inputs.AddressRequested(ADDRESS, inputs.AddressAction.MOVE))
    else:
        mesh.kill(OWNER)
    mesh.wait_for(ForwardArmed)
    assert set(mesh.named_in(ForwardArmed)[: len(active)]) == set(active)


@pytest.mark.parametrize("is_planned", [False, True])
def test_address_has_traffic_before_any_work_for_a_single_client(is_planned, monkeypatch):
    monkeypatch.setattr(_groups, "_FORWARDED_AT_ONCE", 100)
    monkeypatch.setattr(_group_claims, "GROUP_CLIENTS_MAX", 100)
    mesh = ArmedMesh("lan", 200)
    if is_planned:
        mesh.give(OWNER, inputs.AddressRequested(ADDRESS, inputs.AddressAction.MOVE))
    else:
        mesh.kill(OWNER)
    (holder,) = {mesh.wait_for(ForwardArmed) for _ in range(2)}
    assert len(mesh.named_in(ForwardArmed)) == 200
    assert not list(mesh.cores[holder]._clients._parts.contexts)
    assert not [e for name, e in mesh.effects if name == holder and isinstance(e, Report) and e.client]
    for status in map(mesh.status, STANDBYS):
        assert status.roles == Counter(client.role for client in status.clients)
    mesh.wait(2)
    assert mesh.status(holder).roles == {"owner": 200}


def test_slow_drain_of_an_address_moves_each_client_on_its_release(monkeypatch):
    monkeypatch.setattr(timers, "BACKLOG_AT_ONCE", 1)
    mesh = ArmedMesh("lan", 200)
    mesh.cost_ns = 2_000_000
    mesh.give(OWNER, inputs.DrainRequested(draining=True))
    holder = mesh.wait_for(ActivateClient)
    assert mesh.events()["client-released"] < 200
    mesh.wait(8)
    assert mesh.status(holder).roles == {"owner": 200}
    assert mesh.events()["client-released"] == 200
    assert not mesh.events()["client-kept"]


def test_replicas_that_claim_the_same_clients_leave_them_to_one(monkeypatch):
    monkeypatch.setattr(TakeoverPriority, "wait_ns", lambda *_: 0)
    mesh = ArmedMesh("redirect", 300)
    mesh.frame_delay_ns = 300_000_000
    fail_over(mesh)
    assert sorted(mesh.named_in(SendRedirect)) == sorted(mesh.named_in(ForwardArmed)) == sorted(mesh.states)


def test_dead_holders_last_advertisement_does_not_delay_the_traffic():
    mesh = ArmedMesh("lan", 1)
    mesh.kill(OWNER)
    holder, taken_ns = mesh.wait_for(TakeAddress), mesh.now_ns
    (known,) = mesh.cores[holder]._clients.service_addresses
    known.heard_ns[OWNER] = taken_ns - 200_000_000
    mesh.wait_for(ForwardArmed)
    assert mesh.now_ns - taken_ns < 100_000_000


def test_exported_routes_wait_for_any_packet():
    mesh = ArmedMesh("lan", 20)
    mesh.silent.update(mesh.states)
    for name in STANDBYS:
        mesh.give(name, RoutesExported(are_exported=True))
    fail_over(mesh)
    assert mesh.events()["address-held"]
    assert not mesh.named_in(ForwardArmed)
    assert not mesh.events()["client-moved"]
    mesh.silent.pop()
    mesh.wait(9)
    assert mesh.events()["client-moved"] == 20


def test_silent_crowd_is_served_but_proves_nothing():
    mesh = ArmedMesh("lan", 300)
    mesh.silent.update(mesh.states)
    fail_over(mesh, 4)
    assert len(mesh.named_in(ForwardArmed)) == mesh.events()["client-presumed"] == 300
    assert ProveAddress(ADDRESS) not in [effect for _, effect in mesh.effects]
    mesh.silent.remove(next(iter(mesh.states)))
    assert mesh.wait_for(ProveAddress) in STANDBYS


@pytest.mark.parametrize("method", ["lan", "redirect"])
def test_silent_client_is_withdrawn_unless_its_address_is_here(method):
    mesh = ArmedMesh(method, 3)
    mesh.silent.add(silent := next(iter(mesh.states)))
    fail_over(mesh, 19)
    assert (silent in mesh.named_in(ForwardArmed)) == (method == "lan")
    assert mesh.named_in(RemoveClient) == ([] if method == "lan" else [silent])
    assert mesh.events()["client-moved"] == (3 if method == "lan" else 2)


def test_slow_gateway_keeps_its_clients_in_the_burst():
    mesh = ArmedMesh("redirect", 480)
    mesh.delays_ns[SendRedirect] = 500_000_000
    fail_over(mesh)
    assert sorted(mesh.named_in(ForwardArmed)) == sorted(mesh.states)
    assert not mesh.named_in(InstallClient)


def test_claim_of_many_clients_waits_for_a_slow_replica():
    mesh = ArmedMesh("lan", 300)
    mesh.frame_delay_ns = 200_000_000
    fail_over(mesh)
    assert mesh.events()["client-moved"] == 300
    assert not mesh.events()["claim-unanswered"]


def test_client_that_is_heard_during_its_withdrawal_is_retried_at_once():
    mesh = ArmedMesh("route", 2)
    mesh.silent.add(silent := next(iter(mesh.states)))
    mesh.delays_ns[RemoveClient] = 100_000_000
    fail_over(mesh, 10)
    holder, ike_sa = mesh.wait_for(RemoveClient), mesh.states[silent].ike_sa
    mesh.silent.clear()
    mesh.give(holder, ClientHeard(ike_sa.remote, ike_sa.local))
    mesh.wait(1)
    assert mesh.events()["client-moved"] == 2


def test_nothing_is_sent_before_the_claim_is_answered():
    mesh = ArmedMesh("redirect", 1)
    mesh.frame_delay_ns = 60_000_000
    mesh.kill(OWNER)
    mesh.run_until(lambda: any("claiming" in mesh.status(name).roles for name in STANDBYS), within_ns=10**10)
    assert not mesh.named_in(SendRedirect)
    mesh.wait(1)
    assert mesh.named_in(ForwardArmed)


@pytest.mark.parametrize("method", ["lan", "redirect"])
def test_client_that_the_kernel_refuses_is_installed_with_fresh_numbers(method):
    mesh = ArmedMesh(method, 1)
    mesh.result = "failed"
    fail_over(mesh)
    (*_, spent), (*_, first, _) = mesh.ranges
    assert first > spent
    assert mesh.events()["client-moved"] == 1


def test_arming_follows_rekeys_rivals_and_deletions():
    mesh = ArmedMesh("lan", 1)
    ((client, state),) = mesh.states.items()

    def armed_after(event):
        mesh.give(OWNER, event)
        mesh.wait(3)
        return [each.state.children for each in mesh.armed["b"].values()]

    rekeyed, rival = after_a_rekey(state), bytes(len(client))
    assert armed_after(inputs.ClientChanged(client, rekeyed)) == [rekeyed.children]
    assert armed_after(inputs.ClientChanged(rival, state)) == []
    assert armed_after(inputs.ClientDeleted(rival)) == [rekeyed.children]
    assert armed_after(inputs.ClientDeleted(client)) == []


@with_and_without_bug
@pytest.mark.parametrize("after", [TakeAddress, ForwardArmed])
def test_lanes_that_are_given_away_contain_no_forwarded_number(after, has_bug, monkeypatch):
    if has_bug:
        monkeypatch.setattr(Arming, "disarm", lambda *_: None)
    mesh = ArmedMesh("lan", 1)
    mesh.kill(OWNER)
    store = mesh.cores[mesh.wait_for(after)]._clients._parts.store
    (key,) = key_ids(next(store.records()))
    store._ledger.share(key, LANE_COUNT)
    floor = store._ledger.book(key).floor_for_others
    mesh.wait(1)
    assert any(last > floor for *_, first, last in mesh.ranges if first <= last) == has_bug


@with_and_without_bug
def test_next_holder_continues_above_a_group_claim(has_bug, monkeypatch):
    if has_bug:
        monkeypatch.setattr(group_grants, "_claim_of", lambda c, _, e, __: group_grants.ClientClaim(c, e, ()))
    mesh = ArmedMesh("lan", 1)
    mesh.kill(OWNER)
    mesh.kill(mesh.wait_for(ForwardArmed))
    mesh.wait(6)
    (*_, spent), (*_, first, _) = mesh.ranges
    assert (first < spent) == has_bug
    assert mesh.events()["client-moved"] == 1


def test_a_returned_record_does_not_remove_the_sas_of_a_group():
    mesh = ArmedMesh("lan", 3)
    mesh.give(OWNER, inputs.AddressRequested(ADDRESS, inputs.AddressAction.MOVE))
    holder = mesh.wait_for(ForwardArmed)
    parts = mesh.cores[holder]._clients._parts
    # A gateway that was briefly thought dead returns these records to a former owner, which looks for them.
    for client in mesh.states:
        parts.adoption._unsettled[client] = parts.recovery_source._as_served_by(
            holder, parts.store.get(client)
        )
    mesh.give(holder, inputs.ClientsAdopted(clients=(), absent=tuple(mesh.states), counters=()))
    mesh.wait(4)
    assert not [each for name, each in mesh.effects if name == holder and isinstance(each, RemoveClient)]
    assert mesh.status(holder).roles == {"owner": 3}
