"""A key is blocked if two readings after its import show that its counter was set back."""

from random import Random

import pytest

from gossipsa.core.failover.keys.spoiled_keys import SpoiledKeys
from gossipsa.core.model.effects import BlockClient
from gossipsa.core.model.inputs import EspObserved
from gossipsa.identifiers import GatewayInstance
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared

CLIENT, STATE = bytes(16), make_client_state(Random(1))
SPI = STATE.children[0].outbound_spi


def after(readings):
    """Each reading is normal (-), shows the counter behind (b), or does so during an import (i)."""
    shared, rekeyed, blocked = make_shared(GatewayInstance("a", b"a" * 16), peers=AllLive()), [], []
    context = shared.contexts.create(CLIENT, STATE)
    keys = SpoiledKeys(shared)
    for reading in readings:
        shared.contexts.kernel_only = {CLIENT} if reading == "i" else set()
        set_back = frozenset(() if reading == "-" else {(CLIENT, SPI)})
        rekeyed += keys.observed(EspObserved(accepted=frozenset(), set_back=set_back))
        blocked = list(keys.blocked())
    return shared, context, keys, rekeyed, blocked


@pytest.mark.parametrize("readings", ["b", "b-b", "iii", "iib-"])
def test_decoy_of_an_import_blocks_nothing(readings):
    shared, context, _, rekeyed, blocked = after(readings)
    assert not any((shared.outbox.effects, rekeyed, blocked, context.record.spoiled))


@pytest.mark.parametrize("readings", ["bb", "ibbbb", "bb--"])
def test_key_is_blocked_and_replaced_once(readings):
    shared, context, _, rekeyed, blocked = after(readings)
    assert shared.outbox.effects == [BlockClient(CLIENT, STATE)]
    assert rekeyed == blocked == [context]
    assert context.record.spoiled == (SPI,)


def test_next_owner_blocks_the_key_again():
    shared, context, keys, _, _ = after("bb")
    context.installed.end_ownership()
    assert keys.block(context)
    assert (len(shared.outbox.effects), context.installed.unusable) == (2, {SPI})
