"""A new owner reports only what its charon has, and passes on what charon refuses (rule R15)."""

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.state.states import State
from gossipsa.core.model.failover_messages import AskImports, TellImports
from gossipsa.core.model.replication_messages import RecordVersion, ReleaseRecords
from gossipsa.core.model.settings import AddressSettings
from gossipsa.core.replication.owned_record import Copy
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.reconnect import REDIRECT_SUPPORTED
from tests.core.failover.one_gateway import (
    ADDRESS,
    CLIENT,
    ME,
    NOW,
    OTHER,
    OWNER,
    REPLICA,
    STATE,
    OneGateway,
    S,
    record_of,
    state_of,
)

ASKED = (RecordVersion.of(record_of(counter=1)),)


def settled(by="", **options):
    gateway = OneGateway(by, **options)
    gateway.adoption._has_search_result = True
    return gateway


def ask(gateway, versions=ASKED):
    gateway.imports.hear_question(OWNER, AskImports(versions=versions))
    return gateway.sent(TellImports).get(OWNER)


def fail(gateway, context, *, is_retried=True):
    gateway.imports.awaited([context.client])
    gateway.imports.failed(context, "no connection", is_retried=is_retried, now_ns=NOW)


def test_client_in_the_kernel_is_reported_only_after_its_import():
    gateway = settled()
    gateway.own()
    gateway.imports.awaited([CLIENT])
    assert ask(gateway) is None
    assert gateway.moving_clients.lacks_any(ADDRESS, OWNER.gateway)
    gateway.imports.imported(CLIENT)
    assert ask(gateway) == TellImports(imported=ASKED, unknown=())
    assert not gateway.moving_clients.lacks_any(ADDRESS, OWNER.gateway)
    assert ask(gateway, (RecordVersion.of(record_of(counter=3)),)) is None


@pytest.mark.parametrize(
    "change",
    [
        lambda _, context: setattr(context, "state", State.ACTIVATING),
        lambda _, context: setattr(context.installed, "is_lost", True),
        lambda _, context: context.installed.activation_failed(STATE.ike_sa),
        lambda gateway, _: gateway.ike_daemon.stopped(),
        lambda gateway, _: gateway.ike_daemon.stopped(is_hung=True),
    ],
    ids=["activating", "lost", "passive", "no charon", "hung charon"],
)
def test_client_that_charon_does_not_answer_is_not_reported(change):
    gateway = settled()
    change(gateway, gateway.own())
    assert ask(gateway) is None


@pytest.mark.parametrize(
    "change",
    [
        lambda gateway: gateway.keep(record_of()),
        lambda gateway: gateway.departures.begin(record_of(ME), NOW),
        lambda gateway: setattr(gateway.adoption, "_has_search_result", False),
        lambda gateway: gateway.adoption._unsettled.update({CLIENT: record_of(ME)}),
    ],
    ids=["copy", "moved on", "just restarted", "being adopted"],
)
def test_client_is_unknown_only_if_no_record_can_turn_up(change):
    gateway = settled()
    assert ask(gateway) == TellImports(imported=(), unknown=ASKED)
    change(gateway)
    assert ask(gateway) is None


def test_move_of_an_address_is_unfinished_while_a_copy_waits():
    gateway = settled()
    gateway.keep(record_of())
    assert gateway.contexts.is_lacking(CLIENT)
    assert [gateway.moving_clients.lacks_any(each, OWNER.gateway) for each in (ADDRESS, ADDRESS + 1)] == [
        True,
        False,
    ]


@pytest.mark.parametrize(
    ("by", "draining", "copies", "stays"),
    [
        ("", (ME, OWNER), (OWNER,), False),
        ("", (OWNER,), (OWNER,), True),
        ("", (ME, OWNER, REPLICA), (REPLICA,), True),
        ("", (ME, OWNER), (OWNER, REPLICA), True),
        ("lan", (ME, OWNER), (OWNER,), True),
    ],
    ids=["stuck", "charon restarts", "no copy there", "other target", "service address"],
)
def test_gateway_without_charon_returns_a_client_that_has_nowhere_else_to_go(by, draining, copies, stays):
    gateway = settled(by)
    context = gateway.own(copies=copies)
    gateway.peers.draining.update(each.gateway for each in draining)
    gateway.ike_daemon.stopped()
    ask(gateway)
    assert context.is_ours == stays


def test_client_with_traffic_is_released_only_to_a_replica_that_has_checked_it():
    gateway = settled()
    context = gateway.own(copies=(REPLICA,))
    context.owned.copies[REPLICA].is_unchecked = True
    fail(gateway, context)
    gateway.imports.review(now_ns=NOW)
    assert gateway.imports.is_failing(context)
    context.owned.copies[REPLICA].is_unchecked = False
    gateway.imports.review(now_ns=NOW + 60 * S)
    assert list(gateway.sent(ReleaseRecords)) == [REPLICA]
    assert not gateway.imports.is_failing(context)
    gateway.imports.review(now_ns=NOW + 61 * S)
    assert not gateway.imports.is_failing(gateway.own())


def test_without_replication_the_owner_takes_the_client_again():
    gateway = settled(replicas=0)
    fail(gateway, gateway.own())
    gateway.imports.review(now_ns=NOW)
    gateway.adoption.tick(now_ns=NOW)
    assert gateway.contexts.is_being_taken(CLIENT)


def test_refusal_is_remembered_until_an_import_succeeds():
    gateway = settled()
    context = gateway.own()
    fail(gateway, context)
    gateway.imports.removed(CLIENT)
    assert CLIENT in gateway.contexts.refused_imports
    assert not gateway.imports.is_failing(context)
    gateway.imports.imported(CLIENT)
    assert CLIENT not in gateway.contexts.refused_imports


@pytest.mark.parametrize("obstacle", ["", "too early", "copy in flight", "no charon"])
def test_client_without_sas_or_replica_is_released_for_another_try(obstacle):
    gateway = settled()
    context = gateway.own()
    fail(gateway, context, is_retried=False)
    assert context.installed.is_lost
    if obstacle == "copy in flight":
        context.owned.copies[REPLICA] = Copy()
    elif obstacle == "no charon":
        gateway.ike_daemon.stopped()
    gateway.imports.review(now_ns=NOW + 3 * S - (obstacle == "too early"))
    assert context.is_ours == bool(obstacle)


def test_client_is_told_to_reconnect_only_after_a_minute():
    gateway = settled("lan")
    fail(gateway, gateway.own(record_of(ME, state=state_of(extensions=REDIRECT_SUPPORTED))))
    for after_s in (59, 60):
        gateway.imports.review(now_ns=NOW + after_s * S)
        assert (gateway.last_resort.next_deadline_ns() is not None) == (after_s == 60)


@pytest.mark.parametrize("served_at", [None, ADDRESS, ADDRESS + 1])
def test_address_moves_on_only_if_charon_has_no_client_of_its_group(served_at):
    gateway, given = settled("lan"), []
    settings = replace(
        gateway.settings,
        addresses=AddressSettings(own=(ADDRESS,), groups=((ADDRESS, ADDRESS + 1),)),
    )
    gateway.imports._shared = replace(gateway.shared, settings=settings)
    gateway.service_addresses.give_away = lambda address, _: given.append(address)
    context = gateway.own(copies=(REPLICA,))
    fail(gateway, context)
    if served_at:
        gateway.own(record_of(ME, client=OTHER, state=state_of(2, local=Endpoint(served_at, 4500))))
    gateway.imports.review(now_ns=NOW)
    assert context.is_ours
    assert given == ([] if served_at else [ADDRESS])


@pytest.mark.parametrize(
    ("after_s", "has_one", "moves"), [(2, False, False), (3, False, True), (3, True, False)]
)
def test_address_leaves_a_restarted_charon_that_accepts_no_client(after_s, has_one, moves):
    gateway, given = settled("lan"), []
    gateway.service_addresses.pass_to_heir = lambda address, _: given.append(address)
    gateway.own(copies=(REPLICA,))
    gateway.own(record_of(ME, client=OTHER, state=state_of(2)))
    gateway.imports.ike_daemon_restarted(now_ns=NOW)
    if has_one:
        gateway.imports.imported(OTHER)
    gateway.imports.review(now_ns=NOW + after_s * S)
    assert (ADDRESS in given) == moves


def test_address_stays_with_a_restarted_charon_that_serves_a_new_client():
    gateway, given = settled("lan"), []
    gateway.service_addresses.pass_to_heir = lambda address, _: given.append(address)
    gateway.own(copies=(REPLICA,))
    gateway.imports.ike_daemon_restarted(now_ns=NOW)
    gateway.own(record_of(ME, client=OTHER, state=state_of(2, local=Endpoint(ADDRESS, 4500))))
    gateway.imports.review(now_ns=NOW + 3 * S)
    assert not given


def test_client_that_is_told_to_reconnect_is_not_moved_too():
    gateway = settled()
    gateway.peers.ike_addresses = lambda _: (ADDRESS,)
    context = gateway.own(record_of(ME, state=state_of(extensions=REDIRECT_SUPPORTED)), copies=(REPLICA,))
    fail(gateway, context)
    gateway.imports.review(now_ns=NOW + 60 * S)
    assert context.is_ours


def test_oldest_refusal_is_forgotten_first(monkeypatch):
    monkeypatch.setattr("gossipsa.core.failover.recovery.imports.REMEMBERED_MAX", 1)
    gateway = settled()
    for record in (record_of(ME), record_of(ME, client=OTHER, state=state_of(2))):
        fail(gateway, gateway.own(record))
    assert [each in gateway.contexts.refused_imports for each in (CLIENT, OTHER)] == [False, True]
