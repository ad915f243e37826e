"""Every way to reinstall a client has the same guards."""

from random import Random

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.keys.numbers import TakeoverNumbers
from gossipsa.core.failover.state.client_context import ForeignRedirect
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.takeover.reinstallations import Reinstallations
from gossipsa.core.model.effects import RemoveClient, Report
from gossipsa.core.model.ends import EndKind, SessionEnd
from gossipsa.identifiers import GatewayInstance
from gossipsa.ipsec.security_association import Uncarried
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared

CLIENT, STATE = bytes(16), make_client_state(Random(1))
OTHER, CAUSE = GatewayInstance("b", b"b" * 16), Report("client-ahead")
UNKNOWN_KEYS = replace(STATE, uncarried=(Uncarried(inbound_spi=1, what="unknown-keys: missed"),))

WAYS = {
    "reinstall": lambda part, context: part.reinstall(context, STATE, 1, cause=CAUSE),
    "recreate": lambda part, context: part.recreate(
        context, (replace(STATE.children[0], outbound_spi=1, inbound_spi=2),), 1, cause=CAUSE
    ),
    "take_again": lambda part, context: part.take_again(
        context, context.record, part.attempt_for(context, context.record), 1, cause=CAUSE
    ),
}
OBSTACLES = {
    "none": lambda *_: None,
    "ended": lambda shared, *_: shared.ended.add(SessionEnd(CLIENT, EndKind.ORDERED)),
    "unknown keys": lambda shared, *_: shared.replicator.change(CLIENT, UNKNOWN_KEYS),
    "no IKE daemon": lambda shared, *_: shared.ike_daemon.stopped(),
    "planned move": lambda shared, _, context: shared.address_stops.advance(
        context.ike_sa.local.address, OTHER, now_ns=0
    ),
    "contest": lambda _, __, context: context.evidence.contest_with(Rival("b", context.record.epoch), 0),
    "redirected": lambda _, __, context: setattr(context, "open_redirect", ForeignRedirect(OTHER, 0)),
}


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_obstacle_leaves_the_client_as_it_is(obstacle, way):
    shared = make_shared(GatewayInstance("a", b"a" * 16), peers=AllLive())
    part = Reinstallations(shared, numbers=TakeoverNumbers(shared), before=lambda _: None)
    context, is_free = shared.contexts.create(CLIENT, STATE), obstacle == "none"
    OBSTACLES[obstacle](shared, part, context)
    assert WAYS[way](part, context) == is_free
    assert context.is_ours != is_free
    assert [type(each) for each in shared.outbox.effects[:2]] == ([Report, RemoveClient] if is_free else [])
