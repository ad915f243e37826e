"""Carries out the plan for one pool."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Protocol

import trio

from gossipsa.backends.strongswan._pools.placeholders import BATCH, PLACEHOLDER
from gossipsa.daemon._features.leases.ledger import Bits, Ledger, Range, below, bits_of, offsets_in
from gossipsa.daemon._features.leases.plan import Plan, Share, Take
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import GatewayName, IpAddress
from gossipsa.ipsec.security_association import Identity

_MOVING_S = 2.0
"""How long an address counts as used after its client was last seen."""
_ENDING_S = 5.0
"""How long a client's record may outlast its IKE_SA."""
_UNANSWERED_MAX = 3
"""A gateway that is live, but misses this many questions in a row, counts as silent."""
_DISCOVERY_INTERVAL_S = 10.0
"""How often gateways without a share are asked."""


class Host(Protocol):
    """This gateway. Methods that use charon raise IkeDaemonError."""

    name: GatewayName

    def live_peers(self) -> Collection[GatewayName]: ...
    def is_holder(self, pool: str) -> bool: ...
    def in_records(self, pool: Range) -> Bits: ...
    def in_charon(self, pool: Range) -> Bits: ...
    async def ask(self, gateways: Collection[GatewayName], pool: Range) -> Mapping[GatewayName, Share]: ...
    async def count(self, pool: str) -> tuple[int, int] | None: ...
    async def take(self, pool: str, lessee: Identity, *, version: int, count: int) -> list[IpAddress]: ...
    async def give(self, pool: str, leases: Mapping[Identity, Sequence[IpAddress]]) -> None: ...
    async def delay_new_clients(self) -> None: ...
    async def prolong_delay(self) -> None: ...
    async def save(self) -> None: ...


class _Recent:
    """The union of the latest values of a set."""

    def __init__(self, period_s: float) -> None:
        self._period_s = period_s
        self._values: deque[tuple[float, Bits]] = deque()

    def add(self, bits: Bits) -> Bits:
        now_s = trio.current_time()
        self._values.append((now_s, bits))
        while self._values[0][0] < now_s - self._period_s:
            self._values.popleft()
        for _, each in self._values:
            bits |= each
        return bits


class Keeper:
    """Outlasts charon's restarts, which replace its ledger.

    Attributes:
        peers: the last share of each other gateway.
        wants: see `Share`.
    """

    def __init__(self, pool: str, ledger: Ledger, host: Host) -> None:
        self.pool, self.ledger, self._host = pool, ledger, host
        self.peers: dict[str, Share] = {}
        self.wants = 0
        self._used, self._present = _Recent(_MOVING_S), _Recent(_ENDING_S)
        self._leased: Bits = 0
        self._online: int | None = None
        self._all_asked_s = -math.inf
        self._unanswered: dict[GatewayName, int] = {}

    def plan(self) -> Plan:
        """Plan with the clients of this moment, and the last answers."""
        host, ledger = self._host, self.ledger
        present = host.in_charon(ledger.range)
        ledger.leased &= self._present.add(present | ledger.leased & ~self._leased)
        self._leased = ledger.leased
        lately = used = present | host.in_records(ledger.range)
        for each in self.peers.values():
            lately |= each.served * each.is_current
        return Plan(
            host.name,
            ledger,
            self.peers,
            is_holder=host.is_holder(self.pool),
            used=used,
            lately=self._used.add(lately),
            online=self._online,
        )

    async def reconcile(self, *, is_resized: bool = False) -> Plan:
        """Return the plan that remains. Raises IkeDaemonError.

        Args:
            is_resized: the operator's file has other addresses. charon loads them only while it has no lease.
        """
        ledger = self.ledger
        await self._ask(all_peers=trio.current_time() > self._all_asked_s + _DISCOVERY_INTERVAL_S)
        plan = await self._look()
        if ledger.is_unsure:
            if plan.is_exposed:
                await self._host.delay_new_clients()
            unknown = BATCH if self._online is None else 0
            await self._give(
                below(min(ledger.top + unknown, ledger.range.size)) & ~ledger.held & ~ledger.leased
            )
            plan = await self._look()
        ledger.stuck &= plan.foreign
        if ended := [offset for offset in ledger.parked if not plan.busy >> offset & 1]:
            await self._give(0, parked=ended)
            plan = await self._look()
        if is_resized and not plan.used:
            await self._give(ledger.held)
            self.wants = 0
            return await self._look()
        while step := plan.protect() or plan.surrender():
            # A client in between could get one of the addresses that this step is meant for.
            await self._host.delay_new_clients()
            if not await self._take(step):
                ledger.stuck |= plan.foreign & ledger.claimed & ~ledger.leased
                plan = await self._look()
                break
            plan = await self._look()
        if wanted := plan.to_claim():
            await self._claim(wanted)
            plan = await self._look()
        self.wants = 0 if plan.to_claim() else plan.shortage
        return plan

    async def _claim(self, wanted: Bits) -> None:
        """Of two gateways that want an address, at least one sees the other's intent."""
        self.ledger.intent = wanted
        try:
            if await self._ask(all_peers=True) and (won := wanted & self.plan().unclaimed):
                await self._give(won)
        finally:
            self.ledger.intent = 0

    async def _ask(self, *, all_peers: bool) -> bool:
        """Return whether all gateways that were asked have answered, or count as silent."""
        now_s = trio.current_time()
        asked = [name for name in self._host.live_peers() if all_peers or self.peers.get(name) != Share()]
        if all_peers:
            self._all_asked_s = now_s
        for name, share in (answers := await self._host.ask(asked, self.ledger.range)).items():
            self.peers[name] = share
        self._unanswered = {name: self._unanswered.get(name, 0) + 1 for name in asked if name not in answers}
        silent = {name for name, count in self._unanswered.items() if count >= _UNANSWERED_MAX}
        for other in self.peers.keys() - (set(self._host.live_peers()) - silent):
            self.peers[other] = replace(self.peers[other], is_current=False)
        return self._unanswered.keys() <= silent

    async def _look(self) -> Plan:
        ledger, leased = self.ledger, self.ledger.leased
        counts = await self._host.count(self.pool)
        self._online = counts[0] if counts else None
        if counts:
            # A lease counts twice during a reauthentication.
            counted = min(sum(counts), ledger.range.size)
            # A client that has connected since the count must not make the holder skip addresses.
            ledger.top = max(counted, (ledger.leased & ~leased).bit_length())
            if counts[0] < ledger.held.bit_count():
                ledger.held, ledger.is_unsure = 0, True
                raise IkeDaemonError("charon has released addresses that gossipsa had reserved")
        ledger.given &= ledger.claimed
        return self.plan()

    async def _take(self, step: Take) -> bool:
        """Return False if the pool had too few addresses."""
        ledger, lessee = self.ledger, step.lessee or PLACEHOLDER
        for left in range(step.number, 0, -BATCH):
            await self._begin()
            count = min(left, BATCH)
            addresses = await self._host.take(
                self.pool, lessee, version=ledger.range.first.version, count=count
            )
            offsets = ledger.range.offsets(each.packed for each in addresses)
            if not offsets and not ledger.top:
                raise IkeDaemonError("charon has not loaded the pool. Reload strongSwan")
            ledger.took(offsets, asked=count, lessee=step.lessee)
            ledger.is_unsure = False
            if len(offsets) < count:
                return False
            if left > BATCH:
                # charon's next addresses may now be another gateway's.
                await self._host.prolong_delay()
        return True

    async def _give(self, bits: Bits, parked: Sequence[int] = ()) -> None:
        ledger, first = self.ledger, self.ledger.range.first
        leases = {PLACEHOLDER: [first + each for each in offsets_in(bits)]}
        # Never repeated, because the client may get the lease again.
        for offset in parked:
            leases.setdefault(ledger.parked.pop(offset), []).append(first + offset)
        ledger.gave(bits)
        ledger.leased &= ~bits_of(parked) | self._host.in_charon(ledger.range)
        if bits or parked:
            await self._begin()
            await self._host.give(self.pool, leases)
        ledger.is_unsure = False

    async def _begin(self) -> None:
        self.ledger.is_unsure = True
        await self._host.save()
