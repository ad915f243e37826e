"""Which blocks the periodic check lifts: only those that drop a served client's traffic without a reason."""

from gossipsa.core.model.effects import BlockClient
from tests.backends.reconciler.bench import Bench, outbound_blocks


async def check(bench: Bench, times: int) -> list[list[bytes]]:
    return [await bench.host.blocks.remove_surplus() for _ in range(times)]


async def test_leftover_block_is_lifted_once_two_listings_have_shown_it(bench: Bench, autojump_clock):
    client, state = await bench.taken_over()
    bench.sad.block_outbound(outbound_blocks(state))
    assert not bench.has_traffic(state)
    assert await check(bench, 3) == [[], [client], []]
    assert bench.has_traffic(state)


async def test_held_block_of_a_served_client_stays(bench: Bench, autojump_clock):
    client, state = await bench.taken_over()
    await bench.do(BlockClient(client, state))
    assert await check(bench, 3) == [[], [], []]
    assert not bench.has_traffic(state)


async def test_inherited_block_stays(bench: Bench, autojump_clock):
    _, state = await bench.taken_over()
    bench.sad.block_outbound(outbound_blocks(state))
    bench.host.blocks.inherited.update(each.as_listed() for each in bench.host.scopes.traffic(state))
    assert await check(bench, 3) == [[], [], []]
    assert not bench.has_traffic(state)


async def test_block_of_other_traffic_stays(bench: Bench, autojump_clock):
    await bench.taken_over()
    bench.sad.block_outbound(outbound_blocks(bench.client(2)[1]))
    assert await check(bench, 3) == [[], [], []]
    assert bench.sad.blocked_traffic()
