"""An address returns from a holder that cannot serve it, and does not go back and forth (rule R15)."""

import pytest

from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.core.swim.messages import MemberState
from tests.core.failover.one_gateway import (
    ADDRESS,
    CLIENT,
    ME,
    NOW,
    OWNER,
    SPARE,
    OneGateway,
    S,
    record_of,
)

HOLD_NS = TakeoverSettings().hold_ns


@pytest.mark.parametrize("excuse", ["", "no departure", "draining", "restarted", "forgotten"])
def test_drain_avoids_the_instance_that_has_returned_the_address(excuse):
    gateway = OneGateway()
    moves = gateway.service_addresses.failed_moves
    if excuse != "no departure":
        gateway.departures.begin(record_of(ME), NOW)
    if excuse == "draining":
        gateway.peers.draining.add(OWNER.gateway)
    moves.passed(ADDRESS, OWNER, now_ns=NOW)
    if excuse == "restarted":
        gateway.peers.restart(OWNER)
    elif excuse == "forgotten":
        moves.forget_failures()
    assert moves.avoided(ADDRESS, NOW) == (None if excuse else OWNER.gateway)
    assert moves.avoided(ADDRESS, NOW + HOLD_NS) is None


@pytest.mark.parametrize(
    "change",
    [
        lambda gateway: gateway.imports.imported(CLIENT),
        lambda gateway: gateway.peers.restart(OWNER),
        lambda gateway: gateway.peers.states.update({OWNER.gateway: MemberState.SUSPECT}),
        lambda gateway: setattr(gateway.replicator.get(CLIENT).copies[OWNER], "is_unchecked", True),
    ],
    ids=["finished", "restarted", "suspected", "no charon there"],
)
def test_address_returns_only_to_a_sender_that_still_waits(change):
    gateway = OneGateway()
    moves = gateway.service_addresses.failed_moves
    gateway.own(copies=(OWNER,))
    gateway.imports.awaited([CLIENT])
    gateway.peers.draining.add(OWNER.gateway)
    moves.passed(ADDRESS, OWNER, now_ns=NOW)
    targets = [moves.choose_target(ADDRESS, None, NOW + after * S) for after in (0, 1, 10)]
    assert targets == [OWNER.gateway, None, OWNER.gateway]
    change(gateway)
    assert moves.choose_target(ADDRESS, None, NOW + 20 * S) is None


def test_standby_in_service_gets_the_address_only_once():
    moves = OneGateway().service_addresses.failed_moves
    assert moves.choose_target(ADDRESS, None, NOW) is None
    targets = [moves.choose_target(ADDRESS, SPARE.gateway, NOW + after) for after in (0, S, HOLD_NS)]
    assert targets == [SPARE.gateway, None, SPARE.gateway]
