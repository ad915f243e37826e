"""Gateways that could not take some of our clients over, and those that are tried in their stead.

Each gateway is tried once for a client, until something changes there. A replica that refuses a client keeps
its copy: it finds out when it could take the client, and has the record for us if we begin anew.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import TellVerdicts
from gossipsa.core.model.shards import NOWHERE, ShardMap
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName
from gossipsa.ipsec.security_association import IpsecMode
from gossipsa.wire.levels import LEVEL, fits

_TOO_OLD = IneligibleReason.OLDER_RELEASE.because(
    "the standby's gossipsa version cannot serve this client; upgrade the standby"
)


class Refusals:
    """What each client was refused for stands in its `OwnedRecord.refusals`, which is written here alone.

    Args:
        copies: wanted of each client.
        level_of: the protocol level of a gateway.
    """

    def __init__(self, *, copies: int, level_of: Callable[[GatewayName], int]) -> None:
        self._copies = copies
        self._level_of = level_of
        self._clients: dict[ClientId, OwnedRecord] = {}
        """Those that somebody refused."""
        self._refusers: dict[GatewayInstance, int] = {}
        """With the protocol levels that they had then."""
        self._with_new_means: dict[GatewayInstance, None] = {}
        """What they refused, and have no copy of, may be tried again."""
        self._live_holders: frozenset[GatewayInstance] = frozenset()
        self._live: frozenset[GatewayName] = frozenset()
        self._reserves: ShardMap = NOWHERE

    def note(self, owned: OwnedRecord, holder: GatewayInstance, reason: str) -> bool:
        """A gateway cannot take a client, or can (an empty reason). True if that is news."""
        if owned.refusals.get(holder, "") == reason:
            return False
        refusals = {each: why for each, why in owned.refusals.items() if each != holder}
        if reason:
            refusals[holder] = reason
            self._refusers[holder] = self._level_of(holder.gateway)
        owned.refusals = refusals
        if refusals:
            self._clients[owned.record.client] = owned
        else:
            self._clients.pop(owned.record.client, None)
        return True

    def forget(self, client: ClientId) -> None:
        """A client is not ours any more, or has a new record."""
        self._clients.pop(client, None)

    def demand_anew(self, owned: OwnedRecord) -> None:
        """A client demands something else. Replicas look at it again by themselves."""
        for holder in [holder for holder in owned.refusals if holder not in owned.copies]:
            self.note(owned, holder, "")

    # Whom to try again. Clients are reviewed as they are placed: there may be very many.

    def place(self, *, alive: frozenset[GatewayInstance], reserves: ShardMap) -> Iterable[int]:
        """Gateways came or went, or others are to be tried than before. Returns shards to be placed anew."""
        self._live_holders, self._live = alive, frozenset(holder.gateway for holder in alive)
        before, self._reserves = self._reserves, reserves
        if not self._clients:
            return ()
        renewed = [
            holder
            for holder, level in self._refusers.items()
            if self._began_anew(holder) or self._level_of(holder.gateway) != level
        ]
        for holder in renewed:
            del self._refusers[holder]
        if not renewed and reserves == before:
            return ()
        return {shard for shard in self._shards() if renewed or reserves[shard] != before[shard]}

    def hear_of_new_means(self, holder: GatewayInstance) -> Iterable[int]:
        """A gateway may be able to take what it refused. Returns shards to be placed anew."""
        if holder not in self._refusers:
            return ()
        self._with_new_means[holder] = None
        return self._shards()

    def review(self, owned: OwnedRecord) -> None:
        """Forgets refusals of a client that may not hold any more."""
        for holder, reason in tuple(owned.refusals.items()):
            if (
                self._began_anew(holder)
                or (holder in self._with_new_means and holder not in owned.copies)
                or (reason == _TOO_OLD and not self._is_too_old(holder, owned.record))
            ):
                self.note(owned, holder, "")

    def all_placed(self) -> None:
        """Every client that had to be was reviewed."""
        self._with_new_means.clear()

    # What follows for copies

    def able_first(
        self, client: ClientId, shard: int, replicas: tuple[GatewayInstance, ...]
    ) -> tuple[GatewayInstance, ...]:
        """The replicas of a client's shard, and who is tried in place of those that cannot take it."""
        owned = self._clients.get(client)
        if owned is None:
            return replicas
        refusals = owned.refusals
        able = [holder for holder in replicas if holder not in refusals]
        lacking = self._copies - len(able)
        if lacking > 0 and not any(IneligibleReason.of(reason).is_inherent for reason in refusals.values()):
            able += [holder for holder in self._reserves[shard] if holder not in refusals][:lacking]
        return (*able, *(holder for holder in replicas if holder in refusals))

    def is_of_older_release(self, holder: GatewayInstance) -> bool:
        """False for a gateway that no record is too new for."""
        return self._level_of(holder.gateway) < LEVEL

    def refuse_for(self, holder: GatewayInstance, owned: OwnedRecord) -> bool:
        """True if a gateway's release is too old for a record: it gets no copy, and counts as refusing it."""
        if not self._is_too_old(holder, owned.record):
            return False
        self.note(owned, holder, _TOO_OLD)
        return True

    def _is_too_old(self, holder: GatewayInstance, record: ClientRecord) -> bool:
        level = self._level_of(holder.gateway)
        if not fits(record, level):
            return True
        # Without verdicts it would move such a client to its own address, and send to it without encryption.
        return level < TellVerdicts.NEW_AT and any(
            child.mode is IpsecMode.TRANSPORT for child in record.state.children
        )

    def _began_anew(self, holder: GatewayInstance) -> bool:
        return holder not in self._live_holders and holder.gateway in self._live

    def _shards(self) -> set[int]:
        """Where the copies of refused clients belong."""
        return {owned.placed_in for owned in self._clients.values()}
