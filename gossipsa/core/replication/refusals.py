"""Tracks the gateways that cannot take over some of our clients, and picks substitutes.

Each gateway is tried once per client, until something changes on that gateway. A replica that refuses a
client keeps its copy, so that it notices when it becomes eligible and can return the record if we restart.
"""

from collections.abc import Iterable

from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.shards import NOWHERE, ShardMap
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName


class Refusals:
    """Maintains `OwnedRecord.refusals`, which no other class writes.

    Args:
        copies: the number of replicas wanted per client.
    """

    def __init__(self, *, copies: int) -> None:
        self._copies = copies
        self._clients: dict[ClientId, OwnedRecord] = {}
        """Clients with at least one refusal."""
        self._refusers: dict[GatewayInstance, None] = {}
        """Gateways that refused a client."""
        self._capabilities_changed: dict[GatewayInstance, None] = {}
        """Gateways whose capabilities changed. Refused clients without a copy there may be tried again."""
        self._live_instances: frozenset[GatewayInstance] = frozenset()
        self._live: frozenset[GatewayName] = frozenset()
        self._reserves: ShardMap = NOWHERE

    def note(self, owned: OwnedRecord, replica: GatewayInstance, reason: str) -> bool:
        """Record a gateway's refusal, or clear it if `reason` is empty. Return True if anything changed."""
        if owned.refusals.get(replica, "") == reason:
            return False
        refusals = {each: why for each, why in owned.refusals.items() if each != replica}
        if reason:
            refusals[replica] = reason
            self._refusers[replica] = None
        owned.refusals = refusals
        if refusals:
            self._clients[owned.record.client] = owned
        else:
            self._clients.pop(owned.record.client, None)
        return True

    def forget(self, client: ClientId) -> None:
        """Forget a client that is no longer ours or has a new record."""
        self._clients.pop(client, None)

    def demands_changed(self, owned: OwnedRecord) -> None:
        """Clear non-replicas' refusals after a client's requirements changed. Replicas recheck on their
        own."""
        for replica in [replica for replica in owned.refusals if replica not in owned.copies]:
            self.note(owned, replica, "")

    # Retrying refused clients. There may be very many, so each is reviewed when it is next placed.

    def place(self, *, alive: frozenset[GatewayInstance], reserves: ShardMap) -> Iterable[int]:
        """Update the live gateways and the reserves. Return the shards that must be placed again."""
        self._live_instances, self._live = alive, frozenset(replica.gateway for replica in alive)
        before, self._reserves = self._reserves, reserves
        if not self._clients:
            return ()
        renewed = list(filter(self._has_restarted, self._refusers))
        for replica in renewed:
            del self._refusers[replica]
        if not renewed and reserves == before:
            return ()
        return {shard for shard in self._shards() if renewed or reserves[shard] != before[shard]}

    def hear_of_new_capabilities(self, replica: GatewayInstance) -> Iterable[int]:
        """Note that a gateway's capabilities changed. Return the shards that must be placed again."""
        if replica not in self._refusers:
            return ()
        self._capabilities_changed[replica] = None
        return self._shards()

    def review(self, owned: OwnedRecord) -> None:
        """Clear those refusals of a client that may be out of date."""
        for replica in tuple(owned.refusals):
            if self._has_restarted(replica) or (
                replica in self._capabilities_changed and replica not in owned.copies
            ):
                self.note(owned, replica, "")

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
        able = [replica for replica in replicas if replica not in refusals]
        lacking = self._copies - len(able)
        if lacking > 0 and not any(IneligibleReason.of(reason).is_inherent for reason in refusals.values()):
            able += [replica for replica in self._reserves[shard] if replica not in refusals][:lacking]
        return (*able, *(replica for replica in replicas if replica in refusals))

    def _has_restarted(self, replica: GatewayInstance) -> bool:
        return replica not in self._live_instances and replica.gateway in self._live

    def _shards(self) -> set[int]:
        """Return the shards in which refused clients are placed."""
        return {owned.placed_in for owned in self._clients.values()}
