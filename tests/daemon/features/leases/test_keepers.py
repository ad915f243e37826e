"""Whole meshes of keepers, with late answers and faults."""

import random
from ipaddress import ip_address

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from gossipsa.daemon.features.leases.allotment import MARGIN, reserve_of
from gossipsa.daemon.features.leases.exchange import decode_share
from gossipsa.daemon.features.leases.ledger import Range
from gossipsa.errors import IkeDaemonError
from tests.daemon.features.leases import stories
from tests.daemon.features.leases.mesh_model import play, running

pytestmark = pytest.mark.virtual_time
HUGE = 2**31 - 2
FOUR = {"names": "abcd", "holders": 4}


def random_mesh(seed):
    chance = random.Random(seed)
    names, holders = chance.choice((("ab", 1), ("ab", 1), ("ab", 2), ("abc", 1), ("abcd", 3), ("abcd", 4)))
    return {
        "size": chance.choice((6, 21, 100, 254, 1022, 4094, HUGE)),
        "names": names,
        "holders": holders,
        "seed": seed,
        "delay_s": chance.choice((0.002, 0.2)),
        "is_listed": chance.random() < 0.8,
    }


async def history_and_its_end(mesh):
    await stories.random_history(mesh)
    await trio.sleep(15)
    before = [each.pool.operations for each in mesh.gateways.values()]
    await trio.sleep(5)
    assert [each.pool.operations for each in mesh.gateways.values()] == before
    if mesh.range.size <= 100 and len(mesh.holders) == 1:
        while await mesh.fill(mesh.holders[0], mesh.range.size):  # noqa: ASYNC110
            await trio.sleep(5)
        assert (mesh.connected, mesh.twice) == (mesh.range.size, 0)


@pytest.mark.parametrize("seed", range(30))
def test_random_history_leases_no_address_twice_and_loses_none(seed):
    play(history_and_its_end, **random_mesh(seed))


@pytest.mark.parametrize(
    ("story", "size"),
    [
        (stories.overload, 8190),
        (stories.overload, 254),
        (stories.one_slow_gateway, 8190),
        (stories.partition, 8190),
        (stories.partition, 254),
        (stories.reboot_beside_a_slow_gateway, 1022),
        (stories.reboot_beside_a_slow_gateway, HUGE),
        (stories.moved_clients, 254),
    ],
)
def test_silence_is_no_consent(story, size):
    mesh = play(story, size, **FOUR)
    assert (mesh.twice, mesh.refused) == (0, 0)
    if story is not stories.reboot_beside_a_slow_gateway:
        # One retransmission, if a login meets the gate while charon skips to its next block.
        assert max(mesh.waits_s) < 5


@pytest.mark.parametrize("size", [100, 1022])
async def test_logins_wait_when_a_share_runs_out_beside_a_silent_gateway(size, autojump_clock):
    async with running(size, holders=2) as mesh:
        a, b = mesh.gateways.values()
        b.kill()
        mesh.nursery.start_soon(a.log_in_many, size * 3 // 4, size / 50)
        await trio.sleep(50)
        assert (len(a.clients), a.keeper.awaited) == (size // 2, {"b"})
        b.start()
        await trio.sleep(180)
        assert len(a.clients) + mesh.refused == size * 3 // 4 > len(a.clients) - 1 > size // 2
        assert not mesh.twice


@pytest.mark.parametrize("size", [254, HUGE])
async def test_a_share_outlasts_charon(size, autojump_clock):
    async with running(size, holders=2) as mesh:
        a, b = mesh.gateways.values()
        await mesh.rush(20)
        await trio.sleep(3)
        b.kill()
        a.restart_charon()
        await mesh.rush(30)
        assert (mesh.connected, mesh.twice) == (100, 0)


@pytest.mark.parametrize("holders", [1, 2])
@pytest.mark.parametrize("size", [20, 254, 1022])
async def test_the_survivor_of_a_pair_can_lease_the_whole_pool(size, holders, autojump_clock):
    async with running(size, holders=holders) as mesh:
        a, b = mesh.gateways.values()
        await mesh.fill(a, size // 3)
        await trio.sleep(3)
        await a.cut_power(b)
        b.log_out(list(b.clients)[::2])
        await b.log_in_many(size - len(b.clients), 0.2 if size < 100 else 2)
        assert mesh.refused <= 1
        await trio.sleep(3)
        await mesh.fill(b, 2)
        assert (mesh.connected, mesh.twice) == (size, 0)


@pytest.mark.parametrize("size", [254, HUGE])
@pytest.mark.parametrize("standby", ["late", "mute", "stopped", "stopped before the holder's start"])
async def test_the_holder_of_a_pair_never_waits_for_its_standby(size, standby, autojump_clock):
    async with running(size) as mesh:
        a, b = mesh.gateways.values()
        b.late = 0.8 if standby == "late" else 1
        if "stopped" in standby:
            b.kill()
        if "start" in standby:
            a.kill()
            a.boot()
            await trio.sleep(0.5)
        for _ in range(min(size, 600)):
            await a.log_in()
            await trio.sleep(0.5 if size - len(a.clients) > 30 else 3)
        assert (mesh.twice, mesh.refused) == (0, 0)
        # A login can meet the gate in the moment in which charon passes the standby's reserve.
        assert sum(mesh.waits_s) < 9


@pytest.mark.parametrize("size", [100, 241, 1022])
@pytest.mark.parametrize("before", [(), ("none", "move"), ("none", "log-out", "power-cut", "move")])
async def test_the_holder_refuses_nobody_until_the_pool_is_nearly_full(size, before, autojump_clock):
    async with running(size) as mesh:
        for fault in before:
            await stories.one_fault(mesh, fault)
        await mesh.fill(mesh.holders[0], size)
        assert mesh.connected >= 0.9 * size


@pytest.mark.parametrize("size", [100, 254, 1022, HUGE])
@pytest.mark.parametrize("moves", [0, 1, 3])
async def test_both_sides_of_a_partition_have_a_reserve(size, moves, autojump_clock):
    async with running(size) as mesh:
        holder, standby = mesh.gateways.values()
        for _ in range(moves):
            await mesh.fill(holder, 8)
            await standby.take_over(holder)
            holder, standby = standby, holder
            await trio.sleep(6)
        mesh.split(standby)
        standby.holds, reserve = True, reserve_of(size)
        await trio.sleep(2)
        assert await mesh.fill(standby, reserve * 3 // 4) == reserve * 3 // 4
        assert await mesh.fill(holder, 3 * reserve) == 3 * reserve
        assert not mesh.duplicates()


@pytest.mark.parametrize(
    ("size", "names", "logins"),
    [(65_534, "abc", 500), (65_534, "abcdefgh", 450), (1022, "abc", 250), (4094, "abcd", 700)],
)
async def test_active_gateways_share_a_pool_in_a_login_rush(size, names, logins, autojump_clock):
    async with running(size, names=names, holders=len(names), delay_s=0.05) as mesh:
        await mesh.rush(logins, 10)
        assert not mesh.duplicates()
        assert {len(each.clients) for each in mesh.gateways.values()} == {logins}
        assert max(each.pool.unused for each in mesh.gateways.values()) < len(names) * (2 * logins + 768)


@pytest.mark.parametrize("before", [10, 505])
@pytest.mark.parametrize("stopped", ["a", "c", "abc"])
async def test_active_gateway_has_a_margin_while_gossipsa_is_stopped(before, stopped, autojump_clock):
    async with running(65_534, names="abc", holders=3) as mesh:
        await mesh.rush(before)
        await trio.sleep(3)
        for name in stopped:
            mesh.gateways[name].kill()
        await mesh.rush(MARGIN)
        assert (mesh.twice, mesh.refused) == (0, 0)


@pytest.mark.parametrize(("size", "a_second"), [(1022, 10), (65_534, 10), (65_534, 100)])
async def test_an_ordinary_day_leaves_the_holders_charon_alone(size, a_second, autojump_clock):
    async with running(size) as mesh:
        await mesh.rush(500, a_second)
        holder, standby = (each.pool for each in mesh.gateways.values())
        assert (holder.operations, max(mesh.waits_s)) == (500, 0)
        assert standby.operations <= 500 + 3 * reserve_of(size)


@given(
    st.binary()
    | st.from_regex(
        r'\{"(served|top|wants|allotted|intent|tenants|error)": ?("[-0-9a-fx_]*"|-?[0-9]+)\}', fullmatch=True
    ).map(str.encode)
)
def test_an_answer_is_refused_or_stays_within_the_pool(data):
    try:
        share = decode_share(data, Range(ip_address("10.0.0.1"), 6))
    except ValueError:
        return
    assert 0 <= share.served < 1 << 6


async def test_reservations_that_charon_has_lost_are_taken_again(autojump_clock):
    async with running(21) as mesh:
        await mesh.fill(mesh.holders[0], 3)
        await trio.sleep(3)
        standby = mesh.gateways["b"]
        standby.scope.cancel()
        for lease in list(standby.pool.online.items()):
            standby.pool.release(*lease)
        with pytest.raises(IkeDaemonError, match="has released"):
            await standby.keeper.reconcile()
        assert standby.keeper.plan().is_exposed
        await standby.keeper.reconcile()
        assert {0, 1, 2} <= standby.pool.online.keys()


async def test_a_slow_charon_leases_nothing_while_it_passes_other_gateways_addresses(autojump_clock):
    async with running(65534, **FOUR) as mesh:
        mesh.take_s = 2
        await mesh.rush(700, 10)
        assert not mesh.duplicates()
