"""Tracks the gateways that cannot take over some of our clients, and picks substitutes.

Each gateway is tried once per client, until something changes on that gateway. A replica that refuses a
client keeps its copy, so that it notices when it becomes eligible and can return the record if we restart.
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
    """Maintains `OwnedRecord.refusals`, which no other class writes.

    Args:
        copies: the number of replicas wanted per client.
        level_of: returns a gateway's protocol level.
    """

    def __init__(self, *, copies: int, level_of: Callable[[GatewayName], int]) -> None:
        self._copies = copies
        self._level_of = level_of
        self._clients: dict[ClientId, OwnedRecord] = {}
        """Clients with at least one refusal."""
        self._refusers: dict[GatewayInstance, int] = {}
        """Gateways that refused a client, with their protocol level at that time."""
        self._capabilities_changed: dict[GatewayInstance, None] = {}
        """Gateways whose capabilities changed. Refused clients without a copy there may be tried again."""
        self._live_holders: frozenset[GatewayInstance] = frozenset()
        self._live: frozenset[GatewayName] = frozenset()
        self._reserves: ShardMap = NOWHERE

    def note(self, owned: OwnedRecord, holder: GatewayInstance, reason: str) -> bool:
        """Record a gateway's refusal, or clear it if `reason` is empty. Return True if anything changed."""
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
        """Forget a client that is no longer ours or has a new record."""
        self._clients.pop(client, None)

    def demand_anew(self, owned: OwnedRecord) -> None:
        """Clear non-replicas' refusals after a client's requirements changed. Replicas recheck on their
        own."""
        for holder in [holder for holder in owned.refusals if holder not in owned.copies]:
            self.note(owned, holder, "")

    # Retrying refused clients. There may be very many, so each is reviewed when it is next placed.

    def place(self, *, alive: frozenset[GatewayInstance], reserves: ShardMap) -> Iterable[int]:
        """Update the live gateways and the reserves. Return the shards that must be placed again."""
        self._live_holders, self._live = alive, frozenset(holder.gateway for holder in alive)
        before, self._reserves = self._reserves, reserves
        if not self._clients:
            return ()
        renewed = [
            holder
            for holder, level in self._refusers.items()
            if self._has_restarted(holder) or self._level_of(holder.gateway) != level
        ]
        for holder in renewed:
            del self._refusers[holder]
        if not renewed and reserves == before:
            return ()
        return {shard for shard in self._shards() if renewed or reserves[shard] != before[shard]}

    def hear_of_new_means(self, holder: GatewayInstance) -> Iterable[int]:
        """Note that a gateway's capabilities changed. Return the shards that must be placed again."""
        if holder not in self._refusers:
            return ()
        self._capabilities_changed[holder] = None
        return self._shards()

    def review(self, owned: OwnedRecord) -> None:
        """Clear those refusals of a client that may be out of date."""
        for holder, reason in tuple(owned.refusals.items()):
            if (
                self._has_restarted(holder)
                or (holder in self._capabilities_changed and holder not in owned.copies)
                or (reason == _TOO_OLD and not self._is_too_old(holder, owned.record))
            ):
                self.note(owned, holder, "")

    def all_placed(self) -> None:
        """Note that all affected clients have been reviewed."""
        self._capabilities_changed.clear()

    # Effects on placement.

    def able_first(
        self, client: ClientId, shard: int, replicas: tuple[GatewayInstance, ...]
    ) -> tuple[GatewayInstance, ...]:
        """Return a client's replicas: eligible ones, then substitutes, then those that refuse it."""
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
        """Return True if a gateway's protocol level is below ours, so that it may not support every
        record."""
        return self._level_of(holder.gateway) < LEVEL

    def refuse_for(self, holder: GatewayInstance, owned: OwnedRecord) -> bool:
        """Record a refusal and return True if a gateway's release is too old to get a copy of this record."""
        if not self._is_too_old(holder, owned.record):
            return False
        self.note(owned, holder, _TOO_OLD)
        return True

    def _is_too_old(self, holder: GatewayInstance, record: ClientRecord) -> bool:
        level = self._level_of(holder.gateway)
        if not fits(record, level):
            return True
        # A release without verdicts would move a transport mode client to its own address, and then send to
        # it unencrypted.
        return level < TellVerdicts.NEW_AT and any(
            child.mode is IpsecMode.TRANSPORT for child in record.state.children
        )

    def _has_restarted(self, holder: GatewayInstance) -> bool:
        return holder not in self._live_holders and holder.gateway in self._live

    def _shards(self) -> set[int]:
        """Return the shards in which refused clients are placed."""
        return {owned.placed_in for owned in self._clients.values()}
