"""Each condition for serving a client, above all one that has not answered (rule R14)."""

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.hot_standby import groups
from gossipsa.core.failover.state.isolation import Isolation
from gossipsa.core.failover.state.states import State
from gossipsa.core.failover.takeover.serving import why_not_serve
from gossipsa.core.failover.takeover.serving_facts import ClientFacts, Step
from gossipsa.core.model.effects import ForwardArmed
from gossipsa.core.swim.messages import MemberState
from gossipsa.ipsec.security_association import Identity
from tests.client_states import GATEWAY
from tests.core.failover import armed_mesh
from tests.core.failover.one_gateway import (
    ADDRESS,
    ME,
    MS,
    NOW,
    OTHER,
    OWNER,
    SPARE,
    STATE,
    OneGateway,
    S,
    record_of,
    state_of,
)

USER = Identity(2, b"alice")


def is_due(gateway, context, after_ns=10 * S):
    return why_not_serve(ClientFacts(gateway.takeovers._shared, context, Step.COMMIT, NOW + after_ns)) is None


def test_silent_client_is_owned_with_the_version_that_was_copied():
    gateway = OneGateway()
    context = gateway.redirect()
    assert not is_due(gateway, context, 399 * MS)
    gateway.tick(600 * MS)
    assert context.record.presumed == record_of().as_source()
    assert context.record.epoch > record_of().epoch
    assert context.window is not None


@pytest.mark.parametrize("has_path", [False, True])
def test_client_that_can_answer_gets_time_to_do_so(has_path):
    gateway = OneGateway()
    context = gateway.redirect()
    if has_path:
        gateway.places.paths.hear_packet(source=STATE.ike_sa.remote, destination=GATEWAY)
    else:
        context.attempt.redirect.request(10)
    assert [is_due(gateway, context, ms * MS) for ms in (2_499, 2_500)] == [False, True]


@pytest.mark.parametrize("fact", ["is_from_ticket", "consented", "may_have_ended"])
def test_ticket_switchover_and_doubtful_session_need_an_answer(fact):
    gateway = OneGateway()
    context = gateway.redirect()
    setattr(context.attempt, fact, True)
    assert not is_due(gateway, context)


@pytest.mark.parametrize("by", ["", "route"])
def test_client_that_may_still_reach_its_owner_needs_an_answer(by):
    gateway = OneGateway(by)
    assert not is_due(gateway, gateway.redirect())


def test_silence_counts_only_while_the_address_has_no_other_holder():
    gateway = OneGateway()
    context = gateway.redirect()
    gateway.hear_holder(SPARE)
    for second in range(1, 4):
        gateway.tick(second * S)
    gateway.address.claims.clear()
    assert not is_due(gateway, context)
    while context.attempt.redirect.next_sending():
        pass
    gateway.tick(5 * S)
    assert context.state is State.REDIRECTING


@pytest.mark.parametrize("state", [MemberState.ALIVE, MemberState.SUSPECT])
def test_returned_owner_must_release_the_client(state):
    gateway = OneGateway()
    context = gateway.redirect()
    gateway.peers.states[OWNER.gateway] = state
    assert not is_due(gateway, context)
    context.attempt.released = True
    assert is_due(gateway, context)


def test_restarted_owner_has_no_newer_keys():
    gateway = OneGateway()
    context = gateway.redirect()
    gateway.peers.restart(OWNER)
    assert is_due(gateway, context)


@pytest.mark.parametrize("is_released", [False, True])
def test_exported_routes_need_a_proven_address(is_released):
    gateway = OneGateway()
    context = gateway.redirect()
    context.attempt.released, gateway.places.are_routes_exported = is_released, True
    assert not is_due(gateway, context)
    gateway.address.is_proven = True
    assert is_due(gateway, context)


@pytest.mark.parametrize("by", ["lan", "route"])
def test_released_client_waits_while_the_address_is_contested(by):
    gateway = OneGateway(by)
    context = gateway.redirect()
    context.attempt.released = True
    gateway.hear_holder(SPARE)
    assert not is_due(gateway, context)


@pytest.mark.parametrize("state", MemberState)
def test_released_client_of_a_routed_address_waits_for_a_missing_standby(state):
    gateway = OneGateway("route")
    context = gateway.redirect()
    context.attempt.released = True
    gateway.add_standby(SPARE)
    gateway.peers.states[SPARE.gateway] = state
    assert is_due(gateway, context) == (state in (MemberState.ALIVE, MemberState.LEFT))


def test_returned_standby_gets_time_to_say_that_it_holds_the_routed_address():
    gateway = OneGateway("route")
    gateway.add_standby(SPARE)
    gateway.places.gateway_returned(SPARE.gateway, now_ns=NOW)
    assert not gateway.advertised_addresses.may_serve_released(ADDRESS)
    gateway.tick(S)
    assert gateway.advertised_addresses.may_serve_released(ADDRESS)


def site(seed, *hosts):
    state = state_of(seed, remote_identity=USER, virtual_addresses=())
    child = state.children[0]
    selectors = tuple(replace(child.local_selectors[0], start=ADDRESS + n, end=ADDRESS + n) for n in hosts)
    return replace(state, children=(replace(child, remote_selectors=selectors),))


@pytest.mark.parametrize("where", ["served", "later copy", "earlier copy"])
@pytest.mark.parametrize(
    ("ours", "theirs", "has_same_traffic"),
    [
        (site(1, 1), site(2, 1), True),
        (site(1, 1, 2), site(2, 1, 3), False),
        (STATE, state_of(2, virtual_addresses=STATE.ike_sa.virtual_addresses), True),
        (STATE, state_of(2), False),
    ],
    ids=["reconnected site", "second tunnel", "reused virtual IP", "stranger"],
)
def test_stale_record_does_not_draw_the_traffic_of_a_later_connection(ours, theirs, has_same_traffic, where):
    gateway = OneGateway()
    if where == "earlier copy":
        gateway.keep(record_of(client=OTHER, state=theirs))
    context = gateway.redirect(record_of(state=ours))
    if where == "later copy":
        gateway.keep(record_of(client=OTHER, state=theirs))
    elif where == "served":
        gateway.own(record_of(ME, client=OTHER, state=theirs))
    assert is_due(gateway, context) == (where == "earlier copy" or not has_same_traffic)


@pytest.mark.parametrize(("owner_answers", "presumed"), [(False, 8), (True, 0)])
def test_crowd_is_not_committed_while_its_owners_charon_answers_again(monkeypatch, owner_answers, presumed):
    monkeypatch.setattr(groups, "_CROWD_ABOVE", 0)
    mesh = armed_mesh.ArmedMesh("lan", 8)
    mesh.kill(armed_mesh.OWNER)
    mesh.wait_for(ForwardArmed)
    until_ns = (mesh.now_ns + 5 * S) * owner_answers
    monkeypatch.setattr(Isolation, "paused_until_ns", lambda *_: until_ns)
    mesh.wait(1)
    assert mesh.events()["client-presumed"] == presumed


@pytest.mark.parametrize(
    ("by", "change", "code"),
    [
        ("", lambda *_: None, "awaiting-answer"),
        ("route", lambda *_: None, "address-unproven"),
        ("", lambda it, _: it.peers.states.update({OWNER.gateway: MemberState.ALIVE}), "owner-alive"),
        (
            "lan",
            lambda it, _: it.peers.states.update({OWNER.gateway: MemberState.ALIVE}),
            "owner-may-release",
        ),
        ("lan", lambda it, _: it.lose_address(), "address-elsewhere"),
        ("lan", lambda it, _: it.hear_holder(SPARE), "address-contested"),
        ("lan", lambda _, attempt: setattr(attempt, "may_be_replaced", True), "may-be-replaced"),
    ],
)
def test_operator_is_told_the_reason(by, change, code):
    gateway = OneGateway(by)
    context = gateway.redirect()
    change(gateway, context.attempt)
    assert gateway.coordinator.why_not_served(context.client, now_ns=NOW + 10 * S).code == code


@pytest.mark.parametrize("by", ["", "lan", "route"])
def test_attempt_ends_when_the_copy_gets_another_ike_sa(by):
    gateway = OneGateway(by)
    context = gateway.redirect()
    gateway.keep(replace(record_of(state=state_of(2)), sequence=record_of().sequence + 1))
    gateway.tick(600 * MS)
    assert context.state is State.REMOVING
