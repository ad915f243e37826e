"""Gateways with real keepers and a model of charon's pool, on a virtual clock. Answers can come too late."""

import random
from collections import Counter
from contextlib import asynccontextmanager
from ipaddress import ip_address
from itertools import count

import trio
from trio.testing import MockClock

from gossipsa.daemon.features.leases.exchange import decode_share, encode_share
from gossipsa.daemon.features.leases.keeper import Keeper
from gossipsa.daemon.features.leases.ledger import Ledger, Range, bits_of
from gossipsa.daemon.features.leases.share import Share
from gossipsa.ipsec.security_association import Identity
from tests.daemon.features.leases.memory_pool import MemoryPool

RETRANSMISSIONS_S = (4, 7.2, 13, 23.3, 42, 75.6)
_GATE_S, _PATIENCE_S, _DETECTION_S = 20, 1, 3


class Gateway:
    """Implements `keeper.Host`, and does what `LeasesTask` does.

    Attributes:
        late: the share of its answers that come too late.
        side: its side of a partition.
    """

    def __init__(self, mesh, name, *, holds):
        self.mesh, self.name, self.holds = mesh, name, holds
        self.late = self.side = 0
        self.boot()

    def boot(self):
        self.pool, self.clients, self.copies = MemoryPool(self.mesh.range.size), {}, {}
        self.saved, self.is_on = {"is_unsure": True}, True
        self.opens_s = trio.current_time() + _GATE_S
        self.start()

    def start(self):
        ledger = Ledger(self.mesh.range, **self.saved)
        ledger.given = ledger.claimed
        for offset, user in self.clients.values():
            if self.pool.online.get(offset) == user:
                ledger.note_lease(offset, user)
        self.keeper = Keeper("pool", ledger, self)
        self.scope, self.wake = trio.CancelScope(), trio.Event()
        self.mesh.nursery.start_soon(self._run, self.keeper, self.scope)

    def kill(self):
        """gossipsa dies, and charon goes on."""
        self.scope.cancel()
        self.keeper = None

    def restart_charon(self):
        """gossipsa gives the new charon its clients back."""
        self.scope.cancel()
        self.pool, self.opens_s = MemoryPool(self.mesh.range.size), trio.current_time() + _GATE_S
        self.keeper.replace_ledger()
        self.scope = trio.CancelScope()
        self.mesh.nursery.start_soon(self._run, self.keeper, self.scope)

    async def cut_power(self, heir):
        self.kill()
        self.is_on, self.mesh.changed_s = False, trio.current_time()
        # Clients that were not replicated yet are lost.
        copied = heir.copies.get(self.name, {}).items() & self.clients.items()
        self.clients = dict(sorted(copied))
        await heir.take_over(self)
        for each in self.mesh.gateways.values():
            each.copies.pop(self.name, None)

    async def _run(self, keeper, scope):
        with scope:
            while True:
                await trio.sleep(0.1)
                for name in self.live_peers():
                    if self in self.mesh.gateways[name].replicas():
                        self.copies[name] = dict(self.mesh.gateways[name].clients)
                    else:
                        self.copies.pop(name, None)
                plan = await keeper.reconcile()
                await self.save()
                is_urgent = await self.set_gate(plan)
                idle_s = (1 + plan.used.bit_count() / 2_000) * self.mesh.random.uniform(0.5, 1)
                with trio.move_on_after(0.1 if is_urgent else idle_s):
                    await self.wake.wait()
                self.wake = trio.Event()

    async def set_gate(self, plan):
        if self.holds and (plan.is_at_limit or (self.keeper.awaited and plan.is_starved)):
            await self.prolong_delay()
        elif plan.is_exposed or plan.is_starved or plan.is_at_limit:
            await self.delay_new_clients()
        else:
            self.opens_s = 0
        return self.keeper.is_urgent

    async def log_in(self, user=None):
        """Return the client's address, or None if it was refused."""
        mesh, began_s = self.mesh, trio.current_time()
        for wait_s in RETRANSMISSIONS_S:
            if trio.current_time() >= self.opens_s:
                break
            await trio.sleep(wait_s)
        if not self.is_on:
            return None
        mesh.waits_s.append(trio.current_time() - began_s)
        user = Identity(2, b"%d" % (next(mesh.numbers) if user is None else user))
        if trio.current_time() < self.opens_s or (offset := self.pool.acquire(user)) is None:
            mesh.refused += 1
            return None
        mesh.twice += any(offset == at for each in mesh.gateways.values() for at, _ in each.clients.values())
        self.clients[next(mesh.numbers)] = offset, user
        if self.keeper:
            self.keeper.ledger.note_lease(offset, user)
            self.wake.set()
        return offset

    async def log_in_many(self, number, a_second):
        async with trio.open_nursery() as nursery:
            for _ in range(number):
                await trio.sleep(self.mesh.random.expovariate(a_second))
                nursery.start_soon(self.log_in)

    def log_out(self, clients):
        for client in list(clients):
            self.pool.release(*self.clients.pop(client))

    async def take_over(self, old, *, with_address=True):
        if with_address:
            old.holds, self.holds = False, True
        await self.take_clients(old, old.clients)

    async def take_clients(self, old, clients):
        for client in list(clients):
            offset, user = self.clients[client] = old.clients.pop(client)
            if old.keeper and old.pool.online.get(offset) == user:
                old.keeper.ledger.parked[offset] = user
            if self.keeper.ledger.parked.get(offset) == user:
                self.keeper.ledger.note_lease(offset, self.keeper.ledger.parked.pop(offset))
        plan = self.keeper.plan()
        if plan.is_exposed or not plan.free or getattr(plan, "is_at_limit", False):
            await self.delay_new_clients()
        self.wake.set()
        old.wake.set()

    def replicas(self):
        gateways = list(self.mesh.gateways.values())
        at = gateways.index(self)
        return [each for each in gateways[at + 1 :] + gateways[:at] if each.is_on][:2]

    def _others(self):
        return [each for each in self.mesh.gateways.values() if each is not self]

    def known_peers(self):
        return [each.name for each in self._others()]

    def live_peers(self):
        return [each.name for each in self._others() if each.keeper and each.side == self.side]

    def absent_peers(self, _):
        live = self.live_peers()
        missing = [each for each in self._others() if each.name not in live]
        if not any(each.holds for each in missing):
            return [each.name for each in missing]
        is_known = trio.current_time() > self.mesh.changed_s + _DETECTION_S
        return [each.name for each in missing if is_known and (not each.is_on or each.side != self.side)]

    def is_reachable(self, _):
        return True

    def is_holder(self, _):
        return self.holds

    def is_sole_holder(self, _):
        return (
            self.holds
            and not any(each.holds and each.side == self.side for each in self._others())
            and (self.mesh.has_one_address or not any(each.holds for each in self._others()))
        )

    def _copied(self):
        return bits_of(offset for each in self.copies.values() for offset, _ in each.values())

    def in_records(self, _):
        return self.in_charon(None) | self._copied()

    def in_charon(self, _):
        return bits_of(offset for offset, _ in self.clients.values())

    def answer(self):
        is_holder, ledger = self.keeper.follow_role(), self.keeper.ledger
        share = Share(
            served=self.in_charon(None),
            blocked=self._copied(),
            claimed=ledger.claimed,
            allotted=ledger.allotted,
            intent=ledger.intent,
            top=ledger.top,
            is_holder=is_holder,
            wants=self.keeper.wants,
        )
        return encode_share(share)

    async def ask(self, gateways, pool, *, is_urgent=False):
        chance, began_s = self.mesh.random, trio.current_time()
        await trio.sleep(chance.uniform(0, self.mesh.delay_s))
        asked = [self.mesh.gateways[name] for name in self.live_peers() if name in gateways]
        answers = {each.name: each.answer() for each in asked if chance.random() >= each.late}
        for name in answers if is_urgent else ():
            if type(self.mesh.gateways[name]) is Gateway:
                self.mesh.gateways[name].wake.set()
        await trio.sleep(chance.uniform(0, self.mesh.delay_s))
        if len(answers) < len(asked):
            await trio.sleep_until(began_s + _PATIENCE_S)
        return {name: decode_share(each, pool) for name, each in answers.items()}

    async def count(self, _):
        online = len(self.pool.online)
        return (online, self.pool.unused - online) if self.mesh.is_listed else None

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
        self.opens_s = self.opens_s or trio.current_time() + _GATE_S

    async def prolong_delay(self):
        self.opens_s = trio.current_time() + _GATE_S

    async def save(self):
        await trio.lowlevel.checkpoint()
        if ledger := self.keeper and self.keeper.ledger:
            names = ("top", "held", "allotted", "is_unsure")
            self.saved = {name: getattr(ledger, name) for name in names if hasattr(ledger, name)}
            self.saved["parked"] = dict(ledger.parked)


class Mesh:
    """The first `holders` gateways have a service address each.

    Attributes:
        twice: how many logins got an address that was in use.
        waits_s: how long the gate delayed each login.
    """

    take_s = 0.05

    def __init__(self, nursery, size, *, names="ab", holders=1, seed=0, delay_s=0.002, is_listed=True):
        self.nursery, self.range, self.delay_s = nursery, Range(ip_address("fd00::1"), size), delay_s
        self.random, self.numbers, self.is_listed = random.Random(seed), count(1000), is_listed
        self.twice, self.refused, self.waits_s = 0, 0, []
        self.has_one_address, self.changed_s = holders == 1, 0
        self.gateways = {
            name: Gateway(self, name, holds=number < holders) for number, name in enumerate(names)
        }

    @property
    def holders(self):
        return [each for each in self.gateways.values() if each.holds]

    @property
    def connected(self):
        return sum(len(each.clients) for each in self.gateways.values())

    def split(self, *gateways):
        """Cut these gateways off from the others; without any, heal the partition."""
        self.changed_s = trio.current_time()
        for each in self.gateways.values():
            each.side = each in gateways

    def duplicates(self):
        uses = Counter(offset for each in self.gateways.values() for offset, _ in each.clients.values())
        return [offset for offset, number in uses.items() if number > 1]

    async def fill(self, gateway, most):
        """Connect clients one by one until one is refused. Returns how many were not."""
        for connected in range(most):
            if await gateway.log_in() is None:
                return connected
            await trio.sleep(0.1)
        return most

    async def rush(self, logins, a_second=20):
        async with trio.open_nursery() as nursery:
            for each in self.holders:
                nursery.start_soon(each.log_in_many, logins, a_second)


@asynccontextmanager
async def running(size, *, settled_s=6, **options):
    async with trio.open_nursery() as nursery:
        mesh = Mesh(nursery, size, **options)
        await trio.sleep(settled_s)
        yield mesh
        nursery.cancel_scope.cancel()


def play(story, size, *, seed=0, **options):
    """Run `story(mesh)` reproducibly, and return the mesh."""

    async def main():
        async with running(size, seed=seed, **options) as mesh:
            await story(mesh)
        return mesh

    # trio shuffles the tasks that are ready at one moment.
    scheduler = trio._core._run
    before, scheduler._ALLOW_DETERMINISTIC_SCHEDULING = scheduler._ALLOW_DETERMINISTIC_SCHEDULING, True
    scheduler._r.seed(seed)
    try:
        return trio.run(main, clock=MockClock(autojump_threshold=0))
    finally:
        scheduler._ALLOW_DETERMINISTIC_SCHEDULING = before
