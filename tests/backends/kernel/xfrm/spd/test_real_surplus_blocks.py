"""The reconciler lifts the blocks that nothing holds, on a real kernel (any, ESP is not needed)."""

import pytest

from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings, open_xfrm_kernel
from gossipsa.backends.reconciler.blocks import Blocks
from gossipsa.backends.reconciler.runtime import TrioRuntime
from gossipsa.backends.reconciler.scopes import Scopes
from gossipsa.backends.reconciler.served import ServedTraffic
from tests.backends.kernel.xfrm.spd.test_real_policies import policies
from tests.daemon.recorders import make_client


@pytest.mark.parametrize("add", ["block_inbound", "block_outbound"])
async def test_a_lone_block_is_lifted_after_two_listings_unless_it_is_held(real_policy_rig, add):
    scopes, (unheld, held) = Scopes(None), map(make_client, (1, 2))
    served = ServedTraffic(scopes)
    blocks = Blocks(real_policy_rig.kernel, TrioRuntime(), scopes, served, {})
    blocks._held.take(held[0], [each.as_listed() for each in scopes.traffic(held[1])])
    listings = []
    async with open_xfrm_kernel(XfrmSettings()) as other_instance:
        for client, state in (held, unheld):
            served.take(client, state)
            await getattr(other_instance, add)([each.block() for each in scopes.traffic(state)])
            listings.append(policies())
    assert await blocks.remove_surplus() == []
    assert policies() == listings[1] != listings[0] != []
    assert await blocks.remove_surplus() == [unheld[0]]
    assert policies() == listings[0]
