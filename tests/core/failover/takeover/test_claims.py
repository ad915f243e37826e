"""Whom a taker awaits."""

import pytest

from gossipsa.core.failover.keys.numbers import TakeoverNumbers
from gossipsa.core.failover.state.attempt import Claiming, TakeoverAttempt
from gossipsa.core.failover.state.states import Event, State
from gossipsa.core.failover.takeover import claims as module
from gossipsa.core.failover.takeover.dead_gateways import DeadGateways
from gossipsa.core.failover.takeover.priority import TakeoverPriority
from gossipsa.core.failover.takeover.standing_by import StandingBy
from gossipsa.core.model.failover_messages import AnswerClaims, Claim, ClaimAnswer, ClaimVerdict
from gossipsa.identifiers import BootId, GatewayInstance, GatewayName
from tests.core.failover.ownership.test_conflict import CLIENT, ME, OTHER, RIVAL, AllLive
from tests.core.failover.shared import make_shared

SECOND = 10**9
BUSY = GatewayInstance(GatewayName("busy"), BootId(bytes([7]) * 16))


def test_silent_holder_is_awaited_no_longer_than_one_that_is_at_work(monkeypatch):
    monkeypatch.setattr(module, "SHARED_MIN", -1)
    shared = make_shared(ME, peers=AllLive())
    contexts, epoch = shared.contexts, RIVAL.epoch
    asked = dict.fromkeys((BUSY.gateway, GatewayName("silent")))
    context = contexts.begin_takeover(
        CLIENT, TakeoverAttempt(OTHER, epoch, epoch, epoch, False, phase=Claiming(asked)), now_ns=0
    )
    contexts.fire(context, Event.TURN_CAME, now_ns=0)
    contexts.wait(context, until_ns=SECOND)
    dead_gateways = DeadGateways(shared, priority=TakeoverPriority(shared), standing_by=StandingBy())
    claims = module.Claims(shared, numbers=TakeoverNumbers(shared), dead_gateways=dead_gateways)
    claims.hear_claim(BUSY, Claim(owner=OTHER, claims=()), outbid_by=(), now_ns=0)
    contexts.deadlines.tick(now_ns=SECOND)
    assert context.state is State.CLAIMING
    granted = ClaimAnswer(client=CLIENT, claimed=epoch, verdict=ClaimVerdict.GRANTED, known=epoch)
    claims.hear_answers(BUSY, AnswerClaims(answers=(granted,)), now_ns=SECOND)
    contexts.deadlines.tick(now_ns=2 * SECOND)
    assert context.state is State.QUEUED


@pytest.mark.parametrize(("held_until_ns", "waits_s"), [(None, 1), (3600 * SECOND, 10)])
def test_silent_replica_is_awaited_longer_once_the_standbys_take_turns(held_until_ns, waits_s):
    shared = make_shared(ME, peers=AllLive())
    contexts, epoch = shared.contexts, RIVAL.epoch
    attempt = TakeoverAttempt(OTHER, epoch, epoch, epoch, False, phase=Claiming({BUSY.gateway: None}))
    attempt.held_until_ns = held_until_ns
    context = contexts.begin_takeover(CLIENT, attempt, now_ns=0)
    contexts.fire(context, Event.TURN_CAME, now_ns=0)
    contexts.wait(context, until_ns=SECOND)
    dead_gateways = DeadGateways(shared, priority=TakeoverPriority(shared), standing_by=StandingBy())
    module.Claims(shared, numbers=TakeoverNumbers(shared), dead_gateways=dead_gateways)
    for now_s in range(1, waits_s + 1):
        assert context.state is State.CLAIMING
        contexts.deadlines.tick(now_ns=now_s * SECOND)
    assert context.state is State.QUEUED
