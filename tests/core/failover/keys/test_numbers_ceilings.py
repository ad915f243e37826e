"""An outbound SA that comes near its packet limit, or has stopped there."""

from random import Random

import pytest

from gossipsa.core.failover.keys.numbers import RaisedCeilings
from gossipsa.core.model.effects import RekeyChild
from gossipsa.core.model.inputs import PacketLimitReached
from gossipsa.identifiers import BootId, ClientId, GatewayInstance, GatewayName
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared


@pytest.mark.parametrize("hard", [False, True])
def test_new_key_is_the_way_out_also_if_only_the_end_was_told(hard: bool) -> None:
    """Many packets at once can pass both limits, and the kernel tells of the last alone."""
    client, state = ClientId(bytes(16)), make_client_state(Random(1), message_id_initiator=3)
    me = GatewayInstance(GatewayName("me"), BootId(bytes(16)))
    shared = make_shared(me, peers=AllLive())
    shared.contexts.create(client, state)
    ceilings = RaisedCeilings(shared)
    spi = state.children[0].outbound_spi
    reached = PacketLimitReached(outbound_spi=spi, destination=state.ike_sa.remote.address, hard=hard)
    ceilings.packet_limit_reached(reached, now_ns=0)
    assert RekeyChild(client=client, state=state, outbound_spi=spi) in shared.outbox.effects


@pytest.mark.parametrize("has_expired", [False, True])
def test_expired_key_is_not_reported_as_having_reached_its_packet_limit(has_expired):
    state = make_client_state(Random(1))
    shared = make_shared(GatewayInstance("me", bytes(16)), peers=AllLive())
    context, spi = shared.contexts.create(bytes(16), state), state.children[0].outbound_spi
    context.installed.expired = frozenset([spi] * has_expired)
    reached = PacketLimitReached(outbound_spi=spi, destination=state.ike_sa.remote.address, hard=True)
    RaisedCeilings(shared).packet_limit_reached(reached, now_ns=0)
    assert ("fence-hit" in (getattr(each, "event", "") for each in shared.outbox.effects)) != has_expired
