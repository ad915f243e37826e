"""Keepers of several gateways on a virtual clock, with delayed messages and replication."""

import random
from collections import Counter
from contextlib import asynccontextmanager
from ipaddress import ip_address
from itertools import count

import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st
from trio.testing import MockClock

from gossipsa.daemon._features.leases.exchange import decode_share, encode_share
from gossipsa.daemon._features.leases.keeper import Keeper
from gossipsa.daemon._features.leases.ledger import Ledger, Range, bits_of
from gossipsa.daemon._features.leases.plan import Share, reserve_of
from gossipsa.errors import IkeDaemonError
from gossipsa.ipsec.security_association import Identity
from tests.daemon.features.leases.memory_pool import MemoryPool

pytestmark = pytest.mark.virtual_time
HUGE = 2**31 - 2


class Gateway:
    def __init__(self, mesh, name):
        self.mesh, self.name = mesh, name
        self.is_cut_off = False
        self.boot()

    def boot(self):
        self.pool, self.clients, self.copies = MemoryPool(self.mesh.range.size), {}, {}
        self.keeper, self.saved = None, (0, 0, {}, True)
        self.opens_s = trio.current_time() + 20
        self.start()

    def start(self):
        top, held, parked, is_unsure = self.saved
        ledger = Ledger(self.mesh.range, top, held, parked=dict(parked), is_unsure=is_unsure)
        ledger.given = ledger.claimed
        for offset, user in self.clients.values():
            ledger.note_lease(offset, user)
        self.keeper, self.scope, self.wake = Keeper("pool", ledger, self), trio.CancelScope(), trio.Event()
        self.mesh.nursery.start_soon(self._run, self.keeper, self.scope)

    def kill(self):
        self.scope.cancel()
        self.keeper = None

    async def _run(self, keeper, scope):
        with scope:
            while True:
                await trio.sleep(0.1)
                for name in self.live_peers():
                    self.copies[name] = dict(self.mesh.gateways[name].clients)
                plan = await keeper.reconcile()
                await self.save()
                if plan.is_exposed or plan.is_starved:
                    await self.delay_new_clients()
                else:
                    self.opens_s = 0
                with trio.move_on_after(self.mesh.random.uniform(0.5, 1)):
                    await self.wake.wait()
                self.wake = trio.Event()

    async def connect(self, user):
        while trio.current_time() < self.opens_s:  # noqa: ASYNC110
            await trio.sleep(0.5)
        user = Identity(2, b"%d" % user)
        if (offset := self.pool.acquire(user)) is not None:
            self.clients[next(self.mesh.numbers)] = offset, user
            if self.keeper:
                self.keeper.ledger.note_lease(offset, user)
                self.wake.set()
        await trio.sleep(0.1)
        return offset

    async def take_over(self, old, clients):
        self.mesh.holder = self
        for client, (offset, user) in clients.items():
            if (
                old.keeper
                and not old.keeper.ledger.held >> offset & 1
                and old.pool.online.get(offset) == user
            ):
                old.keeper.ledger.parked[offset] = user
            self.clients[client] = offset, user
            if self.keeper.ledger.parked.get(offset) == user:
                self.keeper.ledger.note_lease(offset, self.keeper.ledger.parked.pop(offset))
        old.clients = {}
        for each in self.mesh.gateways.values():
            each.copies.pop(old.name, None)
        if (plan := self.keeper.plan()).is_exposed or not plan.free:
            await self.delay_new_clients()
        self.wake.set()

    def live_peers(self):
        others = (each for each in self.mesh.gateways.values() if each is not self and each.keeper)
        return [each.name for each in others if each.is_cut_off == self.is_cut_off]

    def is_holder(self, _):
        return self.mesh.holder in (self, None) or self.is_cut_off

    def in_records(self, _):
        return bits_of(offset for each in self.copies.values() for offset, _ in each.values())

    def in_charon(self, _):
        return bits_of(offset for offset, _ in self.clients.values())

    def share(self):
        ledger = self.keeper.ledger
        return Share(
            served=self.in_charon(None),
            blocked=self.in_records(None) | ledger.intent,
            claimed=ledger.claimed,
            top=ledger.top,
            is_holder=self.is_holder(None),
            wants=self.keeper.wants,
        )

    async def ask(self, gateways, pool):
        await trio.sleep(self.mesh.random.uniform(0, self.mesh.delay_s))
        shares = {name: self.mesh.gateways[name].share() for name in gateways if name in self.live_peers()}
        await trio.sleep(self.mesh.random.uniform(0, self.mesh.delay_s))
        return {name: decode_share(encode_share(each), pool) for name, each in shares.items()}

    async def count(self, _):
        return (
            (len(self.pool.online), self.pool.unused - len(self.pool.online)) if self.mesh.is_listed else None
        )

    async def take(self, _, lessee, *, version, count):
        offsets = [self.pool.acquire(lessee) for _ in range(count)]
        await trio.sleep(self.mesh.take_s)
        return [self.mesh.range.first + each for each in offsets if each is not None]

    async def give(self, _, leases):
        await trio.sleep(0.01)
        for lessee, addresses in leases.items():
            for each in addresses:
                self.pool.release(self.mesh.range.offset(each), lessee)

    async def delay_new_clients(self):
        self.opens_s = self.opens_s or trio.current_time() + 20

    async def prolong_delay(self):
        self.opens_s = trio.current_time() + 20

    async def save(self):
        await trio.lowlevel.checkpoint()
        if self.keeper:
            self.saved = (
                self.keeper.ledger.top,
                self.keeper.ledger.held,
                dict(self.keeper.ledger.parked),
                self.keeper.ledger.is_unsure,
            )


class Mesh:
    take_s = 0.05

    def __init__(self, nursery, size, *, names="ab", seed=0, delay_s=0.002, is_listed=True, are_active=False):
        self.nursery, self.range, self.delay_s = nursery, Range(ip_address("fd00::1"), size), delay_s
        self.random, self.numbers, self.is_listed = random.Random(seed), count(1000), is_listed
        self.gateways = {name: Gateway(self, name) for name in names}
        self.holder = None if are_active else self.gateways["a"]

    def duplicates(self):
        uses = Counter(offset for each in self.gateways.values() for offset, _ in each.clients.values())
        return [offset for offset, number in uses.items() if number > 1]

    async def fill(self, gateway, most):
        for connected in range(most):
            if await gateway.connect(next(self.numbers)) is None:
                return connected
        return most

    async def act(self, action):
        holder, choose = self.holder, self.random
        standby = choose.choice([each for each in self.gateways.values() if each is not holder])
        match action:
            case "connect":
                for _ in range(choose.randrange(1, 30)):
                    await holder.connect(choose.randrange(80))
                return
            case "connect-to-standby":
                await trio.sleep(3)
                await standby.connect(choose.randrange(80))
            case "disconnect":
                for client in choose.sample(sorted(holder.clients), len(holder.clients) // 2):
                    holder.pool.release(*holder.clients.pop(client))
                return
            case "move":
                await standby.take_over(holder, holder.clients)
                await self.fill(standby, 3)
            case "power-cut":
                holder.kill()
                # Clients that were not replicated yet are lost.
                copied = standby.copies.get(holder.name, {}).items() & holder.clients.items()
                await standby.take_over(holder, dict(sorted(copied)))
                await self.fill(standby, choose.randrange(40))
                holder.boot()
            case "kill-holder" | "kill-standby":
                victim = holder if action == "kill-holder" else standby
                await trio.sleep(choose.random())
                victim.kill()
                await self.fill(holder, choose.randrange(40))
                victim.start()
        await trio.sleep(6)


@asynccontextmanager
async def running(size, **options):
    async with trio.open_nursery() as nursery:
        mesh = Mesh(nursery, size, **options)
        await trio.sleep(6)
        yield mesh
        nursery.cancel_scope.cancel()


ACTIONS = (
    "connect",
    "connect",
    "connect-to-standby",
    "disconnect",
    "move",
    "power-cut",
    "kill-holder",
    "kill-standby",
)


@settings(max_examples=min(2_000, settings().max_examples), deadline=None)
@given(
    size=st.sampled_from((2, 6, 21, 100, 254, 1022, HUGE)),
    names=st.sampled_from(("ab", "ab", "abc")),
    actions=st.lists(st.sampled_from(ACTIONS), min_size=4, max_size=14),
    seed=st.integers(0, 999),
    delay_s=st.sampled_from((0.002, 0.2)),
    is_listed=st.booleans(),
)
def test_no_address_is_leased_twice_and_none_is_lost(*, size, names, actions, seed, delay_s, is_listed):
    async def history():
        async with running(size, names=names, seed=seed, delay_s=delay_s, is_listed=is_listed) as mesh:
            for action in actions:
                await mesh.act(action)
                assert not mesh.duplicates()
            await trio.sleep(15)
            before = [each.pool.operations for each in mesh.gateways.values()]
            await trio.sleep(5)
            assert [each.pool.operations for each in mesh.gateways.values()] == before
            if size <= 100:
                while await mesh.fill(mesh.holder, size):  # noqa: ASYNC110
                    await trio.sleep(5)
                assert sum(len(each.clients) for each in mesh.gateways.values()) == size
                assert not mesh.duplicates()

    trio.run(history, clock=MockClock(autojump_threshold=0))


@pytest.mark.parametrize("size", [100, 241, 1022])
@pytest.mark.parametrize("before", [(), ("connect", "move"), ("connect", "disconnect", "power-cut", "move")])
async def test_the_holder_refuses_nobody_until_the_pool_is_nearly_full(size, before, autojump_clock):
    async with running(size) as mesh:
        for action in before:
            await mesh.act(action)
        await mesh.fill(mesh.holder, size)
        assert len(mesh.holder.clients) >= 0.9 * size


@pytest.mark.parametrize("size", [100, 254, 1022, HUGE])
@pytest.mark.parametrize("before", [(), ("connect",), ("connect", "move", "disconnect", "move", "move")])
async def test_both_sides_of_a_partition_have_a_reserve(size, before, autojump_clock):
    async with running(size) as mesh:
        for action in before:
            await mesh.act(action)
        await trio.sleep(3)
        (standby,) = (each for each in mesh.gateways.values() if each is not mesh.holder)
        standby.is_cut_off, reserve = True, reserve_of(size)
        await trio.sleep(2)
        assert await mesh.fill(standby, reserve * 3 // 4) == reserve * 3 // 4
        assert await mesh.fill(mesh.holder, 3 * reserve) == 3 * reserve
        assert not mesh.duplicates()


@pytest.mark.parametrize("size", [254, HUGE])
async def test_two_gateways_lease_from_one_pool_at_once(size, autojump_clock):
    async with running(size) as mesh:
        mesh.holder = None
        for _ in range(100):
            assert [await mesh.fill(each, 1) for each in mesh.gateways.values()] == [1, 1]
            await trio.sleep(0.5)
        assert not mesh.duplicates()
        assert max(each.pool.unused for each in mesh.gateways.values()) < 8_000


async def rush(mesh, logins):
    async with trio.open_nursery() as nursery:
        for each in mesh.gateways.values():
            nursery.start_soon(mesh.fill, each, logins)


@pytest.mark.parametrize(
    ("size", "names", "logins"),
    [(65_534, "abc", 500), (65_534, "abcdefgh", 450), (1022, "abc", 250), (4094, "abcd", 700)],
)
async def test_active_gateways_share_a_pool_in_a_login_rush(size, names, logins, autojump_clock):
    async with running(size, names=names, delay_s=0.05, are_active=True) as mesh:
        await rush(mesh, logins)
        assert not mesh.duplicates()
        assert {len(each.clients) for each in mesh.gateways.values()} == {logins}
        assert max(each.pool.unused for each in mesh.gateways.values()) < len(names) * (2 * logins + 768)


@pytest.mark.parametrize("before", [10, 380, 505])
@pytest.mark.parametrize("stopped", ["a", "b", "c", "abc"])
async def test_active_gateway_has_two_reserves_while_gossipsa_is_stopped(before, stopped, autojump_clock):
    async with running(65_534, names="abc", are_active=True) as mesh:
        await rush(mesh, before)
        await trio.sleep(3)
        for name in stopped:
            mesh.gateways[name].kill()
        await rush(mesh, 2 * reserve_of(65_534))
        assert not mesh.duplicates()


@pytest.mark.parametrize("size", [1022, 65_534])
async def test_an_ordinary_day_leaves_the_holders_charon_alone(size, autojump_clock):
    async with running(size) as mesh:
        await mesh.fill(mesh.holder, 500)
        holder, standby = (each.pool for each in mesh.gateways.values())
        assert holder.operations == 500
        assert standby.operations <= 500 + 3 * reserve_of(size)


@given(
    st.binary()
    | st.from_regex(r'\{"(served|top|wants|error)": ?("[-0-9a-fx_]*"|-?[0-9]+)\}', fullmatch=True).map(
        str.encode
    )
)
def test_an_answer_is_refused_or_stays_within_the_pool(data):
    try:
        share = decode_share(data, Range(ip_address("10.0.0.1"), 6))
    except ValueError:
        return
    assert 0 <= share.served < 1 << 6


async def test_reservations_that_charon_has_lost_are_taken_again(autojump_clock):
    async with running(21) as mesh:
        await mesh.fill(mesh.holder, 3)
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
    async with running(65534, names="abcd", are_active=True) as mesh:
        mesh.take_s = 2
        await rush(mesh, 700)
        assert not mesh.duplicates()
