"""When the silence of a routed address's client is sleep, and when it is a failure."""

import pytest

from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.failover.state.states import Event
from gossipsa.core.failover.takeover.serving import Reason, why_not_serve
from gossipsa.core.failover.takeover.serving_facts import ClientFacts, Step
from gossipsa.core.model.settings import TakeoverSettings
from tests.core.failover.one_gateway import (
    ADDRESS,
    CLIENT,
    ME,
    NOW,
    OTHER,
    OWNER,
    SPARE,
    OneGateway,
    S,
    record_of,
    state_of,
)


def is_unheard(sleepers, context):
    return why_not_serve(ClientFacts(sleepers._shared, context, Step.QUEUE, NOW)) is Reason.ASLEEP


def after_silence(by="route"):
    gateway = OneGateway(by)
    gateway.add_standby(OWNER)
    gateway.own(record_of(ME, client=OTHER, state=state_of(2)))
    context = gateway.redirect()
    while context.attempt.redirect.next_sending():
        pass
    sleepers = gateway.coordinator._sleepers
    assert not sleepers.is_asleep(context)
    gateway.contexts.fire(context, Event.UNANSWERED, now_ns=NOW)
    return gateway, sleepers, context


@pytest.mark.parametrize(
    ("by", "hours", "kept"), [("", 1, 1), ("lan", 1, 1), ("route", 0.5, 12), ("route", 2, 24)]
)
def test_records_of_a_routed_address_are_kept_longer_up_to_a_day(by, hours, kept):
    sleepers = OneGateway(by).coordinator._sleepers
    sleepers._settings = TakeoverSettings(hold_ns=int(hours * 3_600 * S))
    assert sleepers.hold_ns(ADDRESS) == kept * 3_600 * S


@pytest.mark.parametrize("by", ["", "lan", "route"])
def test_only_a_routed_address_has_sleepers(by):
    _, sleepers, context = after_silence(by)
    assert is_unheard(sleepers, context) == sleepers.is_asleep(context) == (by == "route")


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda _, context: setattr(context.attempt, "failure", "no SAs"), id="failed install"),
        pytest.param(lambda _, context: context.attempt.redirect.begin_again(), id="path not yet tested"),
        pytest.param(lambda gateway, _: gateway.hear_holder(SPARE), id="contested address"),
        pytest.param(
            lambda gateway, _: gateway.contexts.disown(gateway.contexts.ours(OTHER)), id="no client arrives"
        ),
        pytest.param(lambda gateway, _: gateway.store.take(CLIENT), id="no copy"),
    ],
)
def test_failure_is_not_mistaken_for_sleep(change):
    gateway, sleepers, context = after_silence()
    change(gateway, context)
    assert not sleepers.is_asleep(context)


@pytest.mark.parametrize("is_released", [False, True])
def test_client_that_may_be_presumed_is_not_left_asleep(is_released):
    gateway, sleepers, context = after_silence()
    context.attempt.released = is_released
    assert is_unheard(sleepers, context)
    gateway.peers.restart(OWNER)
    assert sleepers.is_asleep(context) != is_released


@pytest.mark.parametrize("by", ["lan", "route"])
def test_other_standby_counts_a_sleeper_once_it_has_waited_for_a_live_holder(by):
    gateway = OneGateway(by)
    gateway.lose_address()
    gateway.keep(record_of())
    context = gateway.contexts.begin_takeover(CLIENT, TakeoverAttempt.of(record_of()), now_ns=NOW)
    is_asleep = gateway.coordinator._sleepers.is_asleep
    assert not is_asleep(context)
    context.attempt.hold(until_ns=NOW + S)
    assert is_asleep(context) == (by == "route")
    gateway.peers.fail(SPARE)
    assert not is_asleep(context)


def test_clients_of_a_holder_whose_charon_answers_are_not_lost(monkeypatch):
    gateway = OneGateway("route")
    context = gateway.redirect()
    monkeypatch.setattr(gateway.places, "answering", lambda: {ADDRESS})
    assert gateway.coordinator._sleepers.is_asleep(context)
