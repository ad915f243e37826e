"""Answers another replica's claim for a whole group of clients (rule R13).

The answer names only the clients that are not granted. The grant is applied to each of the others later, but
before this gateway acts on that client.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import islice

import msgspec

from gossipsa.core.failover.hot_standby.groups import GroupTakeovers
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import Event, State
from gossipsa.core.failover.takeover.claims import Claims
from gossipsa.core.failover.takeover.priority import TakeoverPriority
from gossipsa.core.model.failover_messages import (
    AnswerGroupClaim,
    CeilingClaim,
    ClaimGroup,
    ClaimVerdict,
    ClientClaim,
)
from gossipsa.core.model.record import KeyNumbers
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName, IpAddress

_JUDGED_MAX = 512
"""Clients of one message that are judged singly, about 12 ms of work. Further ones become exceptions."""
_APPLIED_AFTER_NS = 5_000_000_000
_APPLIED_AT_ONCE = 64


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
    """Answers the group claims of other replicas."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        claims: Claims,
        priority: TakeoverPriority,
        groups: GroupTakeovers,
    ) -> None:
        super().__init__(shared)
        self._claims = claims
        self._groups = groups
        self._priority = priority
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
        ours = self._groups.contest(claim, Epoch.above(base.counter, sender.boot))
        busy = self._contexts.busy_among(claim.clients)
        idle = {c: False for c in claim.clients if (copy := peek(c)) and copy.epoch == base and c not in busy}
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
        copy, epoch = self._store.peek(client), Epoch.above(claim.base.counter, sender.boot)
        single = _claim_of(client, copy.keys if copy else (), epoch, claim.ceiling)
        ours = self._groups.outbids(client, epoch)
        return (
            self._claims.judge(sender, single, claim.owner, now_ns, outbid_by=ours)[0] is ClaimVerdict.GRANTED
        )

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
        grant, copy, now_ns = self._grant_of.pop(client), self._store.peek(client), self._now_ns
        is_released, claim = grant.clients.pop(client), grant.claim
        if copy is None or copy.epoch.boot == grant.claimant.boot:
            return
        if copy.epoch != claim.base:
            self._store.raise_ceilings(client, {key.outbound_spi: claim.ceiling for key in copy.keys})
            return
        epoch = Epoch.above(claim.base.counter, grant.claimant.boot)
        single = _claim_of(client, copy.keys, epoch, claim.ceiling)
        context = self._claims.grant(grant.claimant.gateway, single, copy, now_ns)
        context.attempt.released, context.attempt.has_lost_rival = is_released, grant.is_claimant_lost
        if not is_released and self._peers.is_alive(copy.owner):
            self._contexts.fire(context, Event.OWNER_ALIVE, now_ns=now_ns)
        elif grant.is_claimant_lost or copy.address in grant.addresses_come:
            self._contexts.fire(context, Event.RIVAL_ENDED, now_ns=now_ns)


def _claim_of(client: ClientId, keys: Iterable[KeyNumbers], epoch: Epoch, ceiling: int) -> ClientClaim:
    ceilings = tuple(CeilingClaim(outbound_spi=key.outbound_spi, ceiling=ceiling) for key in keys)
    return ClientClaim(client=client, epoch=epoch, ceilings=ceilings)
