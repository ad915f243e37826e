"""Carries out the plan for one pool."""

import math
from collections import deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Protocol

import trio

from gossipsa.backends.strongswan.pools.placeholders import BATCH, PLACEHOLDER
from gossipsa.daemon.features.leases.allotment import AFFORDABLE, reserve_of
from gossipsa.daemon.features.leases.ledger import (
    Bits,
    Ledger,
    Range,
    below,
    between,
    bits_of,
    offsets_in,
    union,
)
from gossipsa.daemon.features.leases.plan import Plan, Take
from gossipsa.daemon.features.leases.share import Share
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import GatewayName, IpAddress
from gossipsa.ipsec.security_association import Identity

_MOVING_S = 2.0
"""How long an address counts as used after its client was last seen."""
_ENDING_S = 5.0
"""How long a client's record may outlast its IKE_SA."""
_STANDBY_PATIENCE_S = 3.0
"""How long a live standby may be silent before the sole holder can borrow its reserve."""
_AT_LIMIT_S = 5.0
"""How long a holder waits for unused addresses before it takes the rest of a small pool."""
_URGENCY_S = 2.0
"""For how long other gateways are hurried once this one needs them."""
_DISCOVERY_INTERVAL_S = 10.0
"""How often gateways without a share are asked."""


class Host(Protocol):
    """This gateway. Methods that use charon raise IkeDaemonError."""

    name: GatewayName

    def live_peers(self) -> Collection[GatewayName]: ...
    def known_peers(self) -> Collection[GatewayName]: ...
    def absent_peers(self, pool: str) -> Collection[GatewayName]: ...
    def is_holder(self, pool: str) -> bool: ...
    def is_sole_holder(self, pool: str) -> bool: ...
    def is_reachable(self, pool: str) -> bool: ...
    def in_records(self, pool: Range) -> Bits: ...
    def in_charon(self, pool: Range) -> Bits: ...
    async def ask(
        self, gateways: Collection[GatewayName], pool: Range, *, is_urgent: bool
    ) -> Mapping[GatewayName, Share]: ...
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
        awaited: the gateways whose consent is needed, but that did not answer in the last round.
    """

    def __init__(self, pool: str, ledger: Ledger, host: Host) -> None:
        self.pool, self.ledger, self._host = pool, ledger, host
        self.peers: dict[GatewayName, Share] = {}
        self.awaited: set[GatewayName] = set()
        self.wants = 0
        self._used, self._present = _Recent(_MOVING_S), _Recent(_ENDING_S)
        self._leased: Bits = 0
        self._online: int | None = None
        self._all_asked_s = -math.inf
        self._heard_s: dict[GatewayName, float] = {}
        self._required: set[GatewayName] = set()
        self._claiming, self._unparking = Consent(), Consent()
        self._was_holder = False
        self._needy_s = self._at_limit_s = math.inf

    @property
    def is_urgent(self) -> bool:
        """True for a moment once this gateway needs addresses that others have."""
        return self._needy_s <= trio.current_time() < self._needy_s + _URGENCY_S

    def replace_ledger(self) -> None:
        """Start again with a new charon. The share stays, so that its clients need no answers."""
        old = self.ledger
        free = old.claimed & ~(old.leased | old.stuck | bits_of(old.parked))
        self.ledger = Ledger(old.range, allotted=old.allotted | free)
        self._claiming, self._unparking = Consent(), Consent()
        self._needy_s = self._at_limit_s = math.inf

    def follow_role(self) -> bool:
        """Return whether this is a holder. A former one at once leaves all but a reserve to the next."""
        is_holder, ledger = self._host.is_holder(self.pool), self.ledger
        if self._was_holder and not is_holder:
            ledger.allotted &= between(ledger.top, ledger.top + reserve_of(ledger.range.size))
        self._was_holder = is_holder
        return is_holder

    def _is_sole_holder(self) -> bool:
        is_contested = any(each.is_holder and not each.is_late for each in self.peers.values())
        return not is_contested and self._host.is_sole_holder(self.pool)

    def plan(self) -> Plan:
        """Plan with the clients of this moment, and the last answers."""
        host, ledger = self._host, self.ledger
        present = host.in_charon(ledger.range)
        ledger.leased &= self._present.add(present | ledger.leased & ~self._leased)
        self._leased = ledger.leased
        lately = used = present | host.in_records(ledger.range)
        for each in self.peers.values():
            lately |= each.served * each.is_current
        plan = Plan(
            host.name,
            ledger,
            self.peers,
            is_holder=self.follow_role(),
            is_sole_holder=self._is_sole_holder(),
            used=used,
            lately=self._used.add(lately),
            online=self._online,
        )
        ledger.allotted = plan.allotment.own
        return plan

    def is_unprepared(self) -> bool:
        """True if a new client could get a wrong address now, or none."""
        plan = self.plan()
        return self.ledger.is_unsure or plan.is_exposed or plan.is_at_limit or not plan.free

    async def reconcile(self, *, is_resized: bool = False) -> Plan:
        """Return the plan that remains. Raises IkeDaemonError.

        Args:
            is_resized: the operator's file has other addresses. charon loads them only while it has no lease.
        """
        ledger = self.ledger
        plan = await self._ask(all_peers=trio.current_time() > self._all_asked_s + _DISCOVERY_INTERVAL_S)
        if ledger.is_unsure:
            if plan.is_exposed:
                await self._delay_new_clients()
            unknown = BATCH if self._online is None else 0
            await self._give(
                below(min(ledger.top + unknown, ledger.range.size)) & ~ledger.held & ~ledger.leased
            )
            plan = await self._look()
        ledger.stuck &= plan.foreign
        if not self.awaited:
            ledger.allotted &= plan.allotment.layout | plan.to_give()
        plan = await self._negotiate(plan)
        if is_resized and not plan.used:
            await self._give(ledger.held)
            self.wants = 0
            self._propose(0, 0)
            return await self._look()
        held = ledger.held
        while step := plan.protect() or plan.surrender() or self._end_wait(plan):
            # A client in between could get one of the addresses that this step is meant for.
            await self._delay_new_clients()
            if not await self._take(step):
                ledger.stuck |= plan.foreign & ledger.claimed & ~ledger.leased
                plan = await self._look()
                break
            plan = await self._look()
        if ledger.held != held:
            plan = await self._negotiate(plan)
        if stock := plan.to_give():
            await self._give(stock)
            plan = await self._look()
        self.wants = 0 if plan.to_claim() or plan.to_give() else plan.shortage
        asked_of_others = ledger.intent & union(each.allotted or 0 for each in self.peers.values())
        is_needy = asked_of_others or plan.is_at_limit or plan.is_starved
        self._needy_s = min(self._needy_s, trio.current_time()) if is_needy else math.inf
        return plan

    def _end_wait(self, plan: Plan) -> Take | None:
        """The step that ends a long wait at the limit. The gate also delays clients that need no address."""
        now_s, ledger = trio.current_time(), self.ledger
        self._at_limit_s = min(self._at_limit_s, now_s) if plan.is_holder and plan.is_at_limit else math.inf
        if now_s > self._at_limit_s + _AT_LIMIT_S and ledger.tail <= AFFORDABLE:
            return Take(ledger.given.bit_count() + ledger.tail)
        return None

    async def _negotiate(self, plan: Plan) -> Plan:
        """Take what the others have agreed to, and ask for what is still lacking.

        The intent is in this gateway's answers before it asks. So of two gateways that want an address, at
        least one sees the other's intent, and neither counts that answer as consent.
        """
        plan, is_new = await self._conclude(plan)
        if is_new and not self.awaited:
            if self._required:
                plan = await self._ask(all_peers=True)
            plan, _ = await self._conclude(plan)
        return plan

    async def _conclude(self, plan: Plan) -> tuple[Plan, bool]:
        """Return the plan, and whether there is a new proposal."""
        ledger = self.ledger
        ledger.allotted |= self._claiming.of_all(self._required)
        self._forget_borrowed()
        if ledger.allotted != plan.allotment.own:
            plan = self.plan()
        if ended := self._unparking.of_all(self._required) & plan.to_unpark():
            await self._give(0, parked=offsets_in(ended))
            plan = await self._look()
        if not self._required <= self.peers.keys():
            # A client that is moving could be missed by both answers.
            return plan, self._propose(0, 0)
        return plan, self._propose(plan.allotment.to_ask_for() | plan.to_claim(), plan.to_unpark())

    def _propose(self, intent: Bits, ended: Bits) -> bool:
        self.ledger.intent = intent
        return self._claiming.propose(intent) | self._unparking.propose(ended)

    def _forget_borrowed(self) -> None:
        """What was borrowed from an absent gateway can be passed on without it."""
        live = (each for each in self.peers.values() if each.is_current)
        ours = self.ledger.allotted | self.ledger.claimed
        rest = ~(ours | union(each.claimed | each.allotted for each in live))
        for name, each in self.peers.items():
            if not each.is_current and each.top is not None:
                self.peers[name] = replace(
                    each,
                    claimed=each.claimed & rest,
                    allotted=each.allotted & rest,
                    intent=each.intent & rest,
                )

    async def _ask(self, *, all_peers: bool) -> Plan:
        """Update the other gateways' shares, and their consent. A missing answer changes neither."""
        host, began_s = self._host, trio.current_time()
        all_peers = all_peers or bool(self.ledger.intent)
        asked = [name for name in host.live_peers() if all_peers or self.peers.get(name) != Share()]
        if all_peers:
            self._all_asked_s = began_s
        answers = await host.ask(asked, self.ledger.range, is_urgent=self.is_urgent)
        now_s, known, live = trio.current_time(), {*host.known_peers(), *answers}, {*host.live_peers()}
        self._heard_s = {
            name: now_s if name in answers else self._heard_s.get(name, -math.inf) for name in known
        }
        missing = known - answers.keys() - (live & self.peers.keys() - {*asked})
        self.peers = {
            name: replace(each, is_late=name in missing)
            for name, each in (self.peers | dict(answers)).items()
            if name in known
        }
        absent = missing & {*host.absent_peers(self.pool)}
        excused = {name for name in missing - live if name in self.peers and self.peers[name].top is None}
        if self._is_sole_holder():
            # A standby expects no clients, and must not delay those of the holder.
            excused = missing
            absent |= {
                name
                for name in missing
                if name not in live or now_s > self._heard_s[name] + _STANDBY_PATIENCE_S
            }
        for name in absent & self.peers.keys():
            self.peers[name] = replace(self.peers[name], is_current=False)
        self._required = known - absent - excused
        self.awaited = self._required & missing
        plan = await self._look()
        for name, share in answers.items():
            # A gateway whose charon is down has no leases.
            self._claiming.hear(name, objections=plan.objections(share) if share.is_current else 0)
            self._unparking.hear(name, objections=share.served | share.blocked)
        return plan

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
            if left > BATCH and self._host.is_reachable(self.pool):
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

    async def _delay_new_clients(self) -> None:
        """The gate stops the clients of all pools, so it stays open for a pool that can get none."""
        if self._host.is_reachable(self.pool):
            await self._host.delay_new_clients()

    async def _begin(self) -> None:
        self.ledger.is_unsure = True
        await self._host.save()


class Consent:
    """An answer counts for as long as the addresses stay proposed, so gateways need not answer together."""

    def __init__(self) -> None:
        self._proposed: Bits = 0
        self._granted: dict[str, Bits] = {}

    def propose(self, bits: Bits) -> bool:
        """Replace the proposal. Returns True if it has new addresses. Never call this during a question."""
        is_new, self._proposed = bool(bits & ~self._proposed), bits
        self._granted = {name: kept for name, granted in self._granted.items() if (kept := granted & bits)}
        return is_new

    def hear(self, gateway: str, *, objections: Bits) -> None:
        """Note an answer that was made after the last `propose`."""
        self._granted[gateway] = self._proposed & ~objections

    def of_all(self, gateways: Iterable[str]) -> Bits:
        """The proposed addresses to which all these gateways have agreed."""
        agreed = self._proposed
        for name in gateways:
            agreed &= self._granted.get(name, 0)
        return agreed
