"""One claim for a whole group of armed clients (rule R13).

`GroupClaim` is the claimant's side. `GroupGrants` is the other replica's: it names only the clients that it
does not grant, and applies the grant to each of the others later, but before it acts on that client.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice

import msgspec

from gossipsa.core.failover.hot_standby.arming import Cohort
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import Event, State
from gossipsa.core.failover.takeover.claims import Claims
from gossipsa.core.failover.takeover.priority import SHARED_MIN, TakeoverPriority
from gossipsa.core.model.failover_messages import (
    GROUP_CLIENTS_MAX,
    AnswerGroupClaim,
    CeilingClaim,
    ClaimGroup,
    ClaimVerdict,
    ClientClaim,
)
from gossipsa.core.model.record import KeyNumbers
from gossipsa.core.model.replication_messages import in_parts
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName, IpAddress

_ROUND_TRIP_MAX_NS = 500_000_000
_BUSY_NS = 1_000_000_000
"""The further wait if the owner has many clients. Both sides need time for them, and may be redirecting."""
_REPEATS_MAX = 10
"""After this many objections that the owner is alive, the clients are claimed one by one."""
_JUDGED_MAX = 512
"""Clients of one message that are judged singly, about 12 ms of work. Further ones become exceptions."""
_APPLIED_AFTER_NS = 5_000_000_000
_APPLIED_AT_ONCE = 64


def _claim_of(client: ClientId, keys: Iterable[KeyNumbers], epoch: Epoch, ceiling: int) -> ClientClaim:
    ceilings = tuple(CeilingClaim(outbound_spi=key.outbound_spi, ceiling=ceiling) for key in keys)
    return ClientClaim(client=client, epoch=epoch, ceilings=ceilings)


class GroupClaim(FailoverComponent):
    """Asks the other replicas for a group. As with single claims, a silent replica is skipped (rule R3).

    Args:
        numbers: numbers the messages of all claims of this instance.

    Attributes:
        due_ns: when `advance` repeats the claim or stops waiting.
    """

    def __init__(
        self,
        shared: FailoverDependencies,
        cohort: Cohort,
        clients: Iterable[ClientId],
        *,
        asked: Iterable[GatewayName],
        is_released: bool,
        numbers: Iterator[int],
        now_ns: int,
    ) -> None:
        super().__init__(shared)
        self._cohort = cohort
        self.epoch = Epoch.above(cohort.base.counter, self._me.boot)
        self.asked = [name for name in asked if name != self._me.gateway and self._peers.is_live(name)]
        self.is_won = False
        self._parts = {
            number: ClaimGroup(number, cohort.owner, cohort.base, cohort.ceiling, is_released, part)
            for part, number in zip(in_parts(list(clients), GROUP_CLIENTS_MAX), numbers, strict=False)
        }
        self._awaited: dict[GatewayName, set[int]] = {}
        """The numbers of the messages that each replica has yet to answer."""
        self._objecting: dict[GatewayName, None] = {}
        self._repeats = 0
        has_many = self._store.count_of(cohort.owner) > SHARED_MIN
        self._wait_ns = self._settings.claim_wait_ns + (_BUSY_NS if has_many else 0)
        self.due_ns = now_ns
        for name in self.asked:
            self._ask(name, now_ns)

    @property
    def is_refused(self) -> bool:
        return self._repeats > _REPEATS_MAX

    def hear(self, name: GatewayName, answer: AnswerGroupClaim, now_ns: int) -> bool:
        """Return False if the answer belongs to another claim, or comes too late."""
        if answer.number not in self._parts or name not in self._awaited:
            return False
        if answer.is_owner_alive:
            del self._awaited[name]
            self._objecting[name] = None
            self.due_ns = now_ns + self._settings.claim_retry_ns
        else:
            self._answered(name, answer.number, now_ns)
        return True

    def advance(self, now_ns: int) -> None:
        self._awaited = {name: rest for name, rest in self._awaited.items() if self._peers.is_live(name)}
        if now_ns >= self.due_ns and self._objecting:
            objecting, self._objecting = self._objecting, {}
            self._repeats += 1
            for name in objecting:
                self._ask(name, now_ns)
        elif now_ns >= self.due_ns and self._awaited:
            self._outbox.report("claim-unanswered", gateway=self._cohort.owner, count=len(self._awaited))
            self._awaited.clear()
        self.is_won = not (self._awaited or self._objecting)

    def _ask(self, name: GatewayName, now_ns: int) -> None:
        for part in self._parts.values():
            self._outbox.send(name, part)
        self._awaited[name] = set(self._parts)
        self._wait_for(name, now_ns)

    def _answered(self, name: GatewayName, number: int, now_ns: int) -> None:
        self._awaited[name].discard(number)
        if self._awaited[name]:
            self._wait_for(name, now_ns)
        else:
            del self._awaited[name]

    def _wait_for(self, name: GatewayName, now_ns: int) -> None:
        round_trip_ns = min(self._peers.round_trip_ns(name), _ROUND_TRIP_MAX_NS)
        self.due_ns = max(self.due_ns, now_ns + 2 * round_trip_ns + self._wait_ns)


class _Grant(msgspec.Struct, eq=False):
    """A granted claim, and what has happened since."""

    claimant: GatewayInstance
    claim: ClaimGroup
    clients: dict[ClientId, bool]
    """Those to which it has yet to be applied. True for a client that its owner has released."""
    due_ns: int
    is_claimant_lost: bool = False
    addresses_come: tuple[IpAddress, ...] = ()


class GroupGrants(FailoverComponent):
    """Answers the group claims of other replicas.

    Args:
        contest: `GroupTakeovers.contest`.
    """

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        claims: Claims,
        turns: TakeoverPriority,
        contest: Callable[[ClaimGroup, Epoch], set[ClientId]],
    ) -> None:
        super().__init__(shared)
        self._claims = claims
        self._contest = contest
        self._priority = turns
        self._grants: list[_Grant] = []
        self._grant_of: dict[ClientId, _Grant] = {}
        self._now_ns = 0

    def deferred(self) -> Iterator[tuple[GatewayName, State, Mapping[ClientId, object]]]:
        """Yield the clients without a context, in groups, with their owner and state."""
        return ((grant.claim.owner, State.YIELDED, grant.clients) for grant in self._grants)

    def hear(self, sender: GatewayInstance, claim: ClaimGroup, *, now_ns: int) -> None:
        self._now_ns = now_ns
        peek, base = self._store.peek, claim.base
        if not claim.is_released and self._peers.is_alive(claim.owner):
            self._outbox.send(sender.gateway, AnswerGroupClaim(claim.number, True, ()))
            return
        ours = self._contest(claim, Epoch.above(base.counter, sender.boot))
        busy = self._contexts.busy_among(claim.clients)
        idle = {c: False for c in claim.clients if (kept := peek(c)) and kept.epoch == base and c not in busy}
        others = [c for c in claim.clients if c not in idle and c not in ours and (c in busy or peek(c))]
        refused = [c for c in others[:_JUDGED_MAX] if not self._grants_singly(sender, claim, c, now_ns)]
        answer = AnswerGroupClaim(claim.number, False, (*sorted(ours), *refused, *others[_JUDGED_MAX:]))
        self._outbox.send(sender.gateway, answer)
        if idle:
            grant = _Grant(sender, claim, idle, now_ns + _APPLIED_AFTER_NS)
            self._grants.append(grant)
            self._grant_of |= dict.fromkeys(idle, grant)
            self._contexts.deferred |= dict.fromkeys(idle, self._apply)
            self._priority.claimed(claim.owner, by=sender.gateway, now_ns=now_ns)

    def _grants_singly(
        self, sender: GatewayInstance, claim: ClaimGroup, client: ClientId, now_ns: int
    ) -> bool:
        kept, epoch = self._store.peek(client), Epoch.above(claim.base.counter, sender.boot)
        single = _claim_of(client, kept.keys if kept else (), epoch, claim.ceiling)
        return self._claims.judge(sender, single, claim.owner, now_ns)[0] is ClaimVerdict.GRANTED

    def released(self, client: ClientId) -> bool:
        """Note that the owner has released a client. Return False if no grant covers it."""
        if (grant := self._grant_of.get(client)) is not None:
            grant.clients[client] = True
        return grant is not None

    def gateway_alive(self, name: GatewayName) -> None:
        for grant in self._grants:
            if grant.claim.owner == name:
                grant.due_ns = 0

    def gateway_lost(self, name: GatewayName) -> None:
        for grant in self._grants:
            if grant.claimant.gateway == name:
                grant.due_ns, grant.is_claimant_lost = 0, True

    def address_came(self, address: IpAddress) -> None:
        for grant in self._grants:
            grant.due_ns, grant.addresses_come = 0, (*grant.addresses_come, address)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return max(now_ns, min(grant.due_ns for grant in self._grants)) if self._grants else None

    def finish(self, *, now_ns: int) -> None:
        """Apply the due grants to a batch of clients."""
        self._now_ns = now_ns
        if self._grants:
            due = (client for grant in self._grants if now_ns >= grant.due_ns for client in grant.clients)
            for client in tuple(islice(due, _APPLIED_AT_ONCE)):
                self._contexts.detach(client)
            self._grants = [grant for grant in self._grants if grant.clients]

    def _apply(self, client: ClientId) -> None:
        grant, kept, now_ns = self._grant_of.pop(client), self._store.peek(client), self._now_ns
        is_released, claim = grant.clients.pop(client), grant.claim
        if kept is None or kept.epoch.boot == grant.claimant.boot:
            return
        if kept.epoch != claim.base:
            self._store.raise_ceilings(client, {key.outbound_spi: claim.ceiling for key in kept.keys})
            return
        epoch = Epoch.above(claim.base.counter, grant.claimant.boot)
        single = _claim_of(client, kept.keys, epoch, claim.ceiling)
        context = self._claims.grant(grant.claimant.gateway, single, kept, now_ns)
        context.attempt.released, context.attempt.has_lost_rival = is_released, grant.is_claimant_lost
        if not is_released and self._peers.is_alive(kept.owner):
            self._contexts.fire(context, Event.OWNER_ALIVE, now_ns=now_ns)
        elif grant.is_claimant_lost or kept.address in grant.addresses_come:
            self._contexts.fire(context, Event.RIVAL_ENDED, now_ns=now_ns)
