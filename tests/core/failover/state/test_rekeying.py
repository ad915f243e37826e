"""What each kind of rekey waits for."""

from random import Random

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.rekeying import Need, Obstacle, Rekeying
from gossipsa.core.model.ends import EndKind, SessionEnd
from gossipsa.identifiers import GatewayInstance
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared

S = 1_000_000_000
CLIENT, STATE = bytes(16), make_client_state(Random(1))
SPI = STATE.children[0].outbound_spi
TIMERS = {Need.TIMER, Need.TIMER_AFTER_MOVE}


def owner(state=STATE):
    shared = make_shared(GatewayInstance("a", b"a" * 16), peers=AllLive())
    return shared, shared.contexts.create(CLIENT, state)


def fall_asleep(_, context):
    ids = context.watch_message_ids()
    ids.want(ids.end + 1)
    ids.is_waiting = True


CASES = {
    Obstacle.ENDED: (lambda shared, _: shared.ended.add(SessionEnd(CLIENT, EndKind.ORDERED)), set(Need)),
    Obstacle.NO_IKE_DAEMON: (
        lambda shared, _: shared.ike_daemon.stopped(is_hung=True),
        {*TIMERS, Need.EXPIRY},
    ),
    Obstacle.CONTESTED: (
        lambda _, context: context.evidence.contest_with(Rival("b", context.record.epoch), 0),
        {*TIMERS, Need.REVOKED, Need.EXTRA},
    ),
    Obstacle.UNCONFIRMED: (
        lambda shared, _: shared.replicator.presume(CLIENT, is_presumed=True),
        {Need.BLOCKED, Need.EXTRA},
    ),
    Obstacle.ASLEEP: (fall_asleep, {Need.BLOCKED, Need.EXTRA}),
    Obstacle.ASKING: (
        lambda _, context: setattr(context.evidence, "asked_ns", 99 * S),
        {Need.TIMER_AFTER_MOVE, Need.EXTRA},
    ),
}


@pytest.mark.parametrize("need", Need)
@pytest.mark.parametrize("obstacle", CASES)
def test_rekey_waits_only_for_its_obstacles(obstacle, need):
    (shared, context), (arrange, waiting) = owner(), CASES[obstacle]
    arrange(shared, context)
    wait = Rekeying(shared).children(context, [SPI], need, now_ns=100 * S)
    assert (wait and wait.obstacle) == (obstacle if need in waiting else None)
    assert len(shared.outbox.effects) == (need not in waiting)


def test_client_that_never_pauses_is_rekeyed_after_eight_seconds():
    shared, context = owner()
    for now_s in range(100, 109):
        assert not shared.outbox.effects
        context.evidence.asked_ns = now_s * S
        Rekeying(shared).children(context, [SPI], Need.EXTRA, now_ns=now_s * S)
    assert shared.outbox.effects


@pytest.mark.parametrize("by_gateway", [False, True])
def test_child_sa_that_a_gateway_has_rekeyed_is_only_deleted(by_gateway):
    successor = replace(STATE.children[0], outbound_spi=1, inbound_spi=2, we_initiated=by_gateway)
    shared, context = owner(replace(STATE, children=(*STATE.children, successor)))
    Rekeying(shared).children(context, [SPI, 1], Need.EXTRA, now_ns=S)
    assert [each.by_deletion for each in shared.outbox.effects] == [by_gateway, False]
